// The reader's language, on every page. It runs before the page's body, so no other language flashes up.
//
// Styles and scripts read the language from `<html lang>`. A button of the class `language` switches it, and the
// document then fires `language`. The address has the choice as `?lang=zh`, because the fragment belongs to the page.
// The browser's storage has it too, but some browsers give each local file its own storage. So links carry it as well.

const LANGUAGES = ['en', 'zh'];
const KEY = 'faultline-language';

const page = document.documentElement;
/** A page in one language keeps that, and only passes the reader's choice on. */
const isBilingual = document.currentScript?.hasAttribute('data-bilingual');
/** English is every page's default, so it says something about the reader only if a command has asked for it. */
const written = page.lang !== 'en' || page.hasAttribute('data-asked') ? page.lang : undefined;
/** @type {string | undefined} */
let chosen;

/** @param {string | null | undefined} code */
const known = code => LANGUAGES.find(language => language === code);

function stored() {
  try {
    return known(localStorage.getItem(KEY));
  } catch {
    return undefined;
  }
}

/** Links that users have saved have the language as the third part of their fragment: `#4/1/zh/71`. */
const inFragment = () => known(location.hash.split('/')[2]);

function requested() {
  if (written && !isBilingual) return written;

  // An address that the reader comes back to is older than the last choice.
  const [navigation] = /** @type {PerformanceNavigationTiming[]} */ (performance.getEntriesByType('navigation'));
  const latest = navigation?.type === 'back_forward' ? stored() : undefined;
  return latest ?? inFragment() ?? known(new URLSearchParams(location.search).get('lang')) ?? written ?? stored();
}

/** @param {string | undefined} code */
function choose(code) {
  if (!code) return;
  chosen = code;
  try {
    localStorage.setItem(KEY, code);
  } catch {
    // The browser refuses storage, for example in a private window.
  }
  if (!isBilingual) return;

  writeAddress(code);
  if (page.lang === code) return;
  page.lang = code;
  document.dispatchEvent(new Event('language'));
}

/** @param {string} code */
function writeAddress(code) {
  const address = new URL(location.href);
  address.searchParams.set('lang', code);
  if (inFragment()) address.hash = address.hash.split('/').toSpliced(2, 1).join('/');
  try {
    history.replaceState(history.state, '', address);
  } catch {
    // A page that is embedded in another one has no address.
  }
}

/** Adds the language to a link that is about to be used. A link to a translation has its own. @param {Event} event */
function passOn({ target }) {
  const link = target instanceof Element ? target.closest('a[href]') : null;
  const code = link?.getAttribute('hreflang') ?? chosen;
  if (!link || !code) return;

  // The links of charts are SVG elements, which have their address only as an attribute.
  const address = new URL(link.getAttribute('href') ?? '', location.href);
  if (address.host !== location.host || address.pathname === location.pathname || !address.pathname.endsWith('.html')) return;
  address.searchParams.set('lang', code);
  link.setAttribute('href', address.href);
}

for (const type of ['pointerdown', 'contextmenu', 'click']) addEventListener(type, passOn, true);
addEventListener(
  'click',
  ({ target }) => {
    if (target instanceof Element && target.closest('button.language')) choose(page.lang === 'en' ? 'zh' : 'en');
  },
  true,
);
addEventListener('popstate', () => choose(inFragment() ?? chosen));
// The back button can restore a page without running its script again.
addEventListener('pageshow', ({ persisted }) => {
  if (persisted) choose(isBilingual ? stored() : (written ?? stored()));
});

if (isBilingual) page.lang = known(navigator.language.slice(0, 2)) ?? page.lang;
choose(requested());
