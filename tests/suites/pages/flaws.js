// Lists what makes the open page hard to read or to use. The limits are those of WCAG 2.2 AA.
// test_readability.py evaluates this file in the page.
(() => {
  const canvas = /** @type {CanvasRenderingContext2D} */ (
    document.createElement('canvas').getContext('2d', { willReadFrequently: true })
  );

  /** Contrast, by criterion 1.4.3. */
  function* faintTexts() {
    const walker = document.createTreeWalker(document.body, NodeFilter.SHOW_TEXT);
    while (walker.nextNode()) {
      const text = excerpt(walker.currentNode);
      const element = walker.currentNode.parentElement;
      if (!text || !element || !isShown(element)) continue;
      if (element.closest('script, style, title, svg, :disabled, .down .c')) continue;

      const style = getComputedStyle(element);
      const size = parseFloat(style.fontSize);
      const isLarge = size >= 24 || (size >= 18.66 && Number(style.fontWeight) >= 700);
      const ratio = contrast(channels(style.color), background(element));
      if (ratio < (isLarge ? 3 : 4.5)) {
        yield `contrast ${ratio.toFixed(2)}: ${nameOf(element)} "${text}"`;
      }
    }
  }

  /** Controls that are too small by criterion 2.5.8, or have no name. */
  function* poorControls() {
    for (const control of document.querySelectorAll('button:not(.term), input, select, summary')) {
      if (!isShown(control)) continue;

      const { width, height } = control.getBoundingClientRect();
      if (width < 24 || height < 24) yield `small: ${nameOf(control)} ${width}x${height}`;

      const { labels } = /** @type {HTMLInputElement} */ (control);
      const hasName = excerpt(control) || control.getAttribute('aria-label') || labels?.length;
      if (!hasName) yield `no name: ${nameOf(control)}`;
    }
  }

  function* overflows() {
    const { scrollWidth, clientWidth } = /** @type {Element} */ (document.scrollingElement);
    if (scrollWidth > clientWidth) yield `wider than the page: ${scrollWidth} > ${clientWidth}`;

    for (const element of document.querySelectorAll('main :is(.chart svg, .stack td)')) {
      if (isShown(element) && element.getBoundingClientRect().right > clientWidth) {
        yield `cut off: ${element.tagName} "${excerpt(element)}"`;
      }
    }
  }

  /** @param {Element} element */
  function isShown(element) {
    // This class marks text for screen readers.
    if (element.closest('.sr')) return false;
    return element.checkVisibility({ opacityProperty: true, visibilityProperty: true });
  }

  /** @param {Element} element */
  function nameOf(element) {
    return element.className || element.tagName;
  }

  /** @param {Node} node */
  function excerpt(node) {
    return node.textContent?.trim().slice(0, 30);
  }

  /** The nearest opaque colour. @param {Element | null} element @returns {number[]} */
  function background(element) {
    if (!element) return [255, 255, 255];

    const colour = channels(getComputedStyle(element).backgroundColor);
    return colour[3] === 255 ? colour : background(element.parentElement);
  }

  /** Red, green, blue and alpha of a colour in any syntax of CSS. @param {string} colour */
  function channels(colour) {
    canvas.clearRect(0, 0, 1, 1);
    canvas.fillStyle = colour;
    canvas.fillRect(0, 0, 1, 1);
    return [...canvas.getImageData(0, 0, 1, 1).data];
  }

  /** @param {number[]} first @param {number[]} second */
  function contrast(first, second) {
    const both = [luminance(first), luminance(second)];
    return (Math.max(...both) + 0.05) / (Math.min(...both) + 0.05);
  }

  /** @param {number[]} colour */
  function luminance(colour) {
    const [red, green, blue] = colour.map(channel => {
      const share = channel / 255;
      return share <= 0.04045 ? share / 12.92 : ((share + 0.055) / 1.055) ** 2.4;
    });
    return 0.2126 * red + 0.7152 * green + 0.0722 * blue;
  }

  return [...new Set([...faintTexts(), ...poorControls(), ...overflows()])];
})();
