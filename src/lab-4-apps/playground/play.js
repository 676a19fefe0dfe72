// The playground: every click asks for the same scenario with one change (src/playground/edit.rs), and the player shows the
// run that comes back. The text of the scenario is the only state. It is part of the page's address, so a link repeats it.
(() => {
  'use strict';
  const $ = selector => document.querySelector(selector);
  const player = $('.player'),
    area = $('#scenario'),
    form = $('.settings');
  const make = (name, cls, text) => {
    const e = document.createElement(name);
    if (cls) e.className = cls;
    if (text != null) e.textContent = text;
    return e;
  };
  let { text, played } = JSON.parse($('#first').textContent),
    selected = 'broker(1)',
    asked = 0;

  // ---- Requests and responses.

  // `at`: the moment to show afterwards. `isNew`: Undo leads back to what is there now.
  async function ask(request, at, isNew) {
    const number = ++asked;
    simulator.stop();
    document.body.classList.add('busy');
    let response;
    try {
      response = await simulator.respond({ at: at ?? null, ...request });
    } catch (error) {
      response = { text: request.text, mistakes: { text: error.message, line: 0 } };
    }
    const { mistakes } = response,
      address = mistakes ? '' : `/${await packed(response.text)}`;
    // Somebody clicked again meanwhile.
    if (number !== asked) return;
    document.body.classList.remove('busy');
    complain(mistakes ? mistakes.text.trim() : '');
    if (request.edit) write(response.text);
    if (mistakes) return;
    const depth = history.state?.depth ?? 0;
    if (isNew) {
      history.replaceState({ depth, text, at: player.moment.at }, '');
      history.pushState({ depth: depth + 1 }, '');
    }
    ({ text, played } = response);
    history.replaceState({ ...history.state, text, at }, '');
    player.address = address;
    player.play(played.tabs, at);
  }
  function complain(text) {
    $('.mistakes').hidden = !text;
    $('.mistakes').textContent = text;
    area.setAttribute('aria-invalid', !!text);
  }
  const change = (edit, at = player.moment.at) => ask({ text: area.value, edit }, at, true);

  function write(to) {
    area.value = to;
    // What was added last is at the end of the faults.
    const added = to.lastIndexOf('[[fault]]');
    if (added >= 0) area.scrollTop = (area.scrollHeight * to.slice(0, added).split('\n').length) / to.split('\n').length - 80;
  }

  // The text as part of an address: deflated, and in letters that need no escaping there.
  async function through(bytes, stream) {
    return new Uint8Array(await new Response(new Blob([bytes]).stream().pipeThrough(stream)).arrayBuffer());
  }
  async function packed(text) {
    const bytes = await through(new TextEncoder().encode(text), new CompressionStream('deflate-raw'));
    return btoa(String.fromCharCode(...bytes)).replace(/\+/g, '-').replace(/\//g, '_').replace(/=/g, '');
  }
  async function unpacked(letters) {
    const bytes = Uint8Array.from(atob(letters.replace(/-/g, '+').replace(/_/g, '/')), c => c.charCodeAt(0));
    return new TextDecoder().decode(await through(bytes, new DecompressionStream('deflate-raw')));
  }

  // ---- The cluster at the moment that the player shows.

  // What was clicked happens after everything that can be seen now, and before anything else: the shortest time between.
  function now() {
    const { at, next } = player.moment;
    for (const unit of [1000, 100, 10]) {
      const time = (Math.floor(at / unit) + 1) * unit;
      if (time < next) return time;
    }
    return at + 1;
  }
  const fault = keys => {
    const at = now();
    change({ fault: { at: `${at / 1e6}s`, ...keys } }, at);
  };

  const machineName = target =>
    target === 'controller' ? 'Controller' : target.replace(/^broker\((\d+)\)$/, 'Broker $1').replace(/^client\((.*)\)$/, '$1');
  const bothEnds = target => target.split(' – ');

  // The faults that hit a machine or a link now: number, and when it began.
  function active(target) {
    const { run, state } = player.moment;
    return [...state.faults].flatMap(([index, brokers]) => {
      const of = played.faults[index],
        ends = of.ends ?? [];
      const isOfLink = ends.length && !['brokers', 'machines'].includes(ends[1]);
      const isHit = target.includes(' – ')
        ? isOfLink && [...ends].sort().join() === bothEnds(target).sort().join()
        : ends.length
          ? !isOfLink && ends[0] === target
          : of.text.includes(target) || brokers.some(id => target === `broker(${id})`);
      const began = run.changes.findLast(c => c.kind === 'fault' && c.args[0] === index && c.at <= player.moment.at);
      return isHit && began ? [{ index, began: began.at, action: of.text.split(' ')[0] }] : [];
    });
  }

  const ENDS = {
    crash: 'Start it again',
    'power-loss': 'Switch it on again',
    'controlled-shutdown': 'Start it again',
    pause: 'Let it continue',
    isolate: 'Connect it again',
    partition: 'Connect them again',
    delay: 'Make it fast again',
  };
  function actions(target) {
    const { state } = player.moment,
      id = (target.match(/^broker\((\d+)\)$/) || [])[1],
      broker = state.brokers[id];
    if (target.includes(' – ')) {
      const [from, to] = bothEnds(target);
      return [
        ['Cut it', { do: 'partition', groups: [[from], [to]] }],
        ['Slow it down', { do: 'delay', from, to, by: '500ms', 'both-ways': true }],
      ];
    }
    const stops = [
      ['Kill the process', { do: 'crash', target }],
      ['Cut the power', { do: 'power-loss', target }],
    ];
    const others = [
      ['Pause it', { do: 'pause', target }],
      ['Cut it off', { do: 'isolate', target }],
      ['Slow its network', { do: 'delay', from: target, to: 'machines', by: '500ms', 'both-ways': true }],
    ];
    if (broker && !broker.up) return [];
    return target.startsWith('client') ? others : [...stops, ...others];
  }

  function act() {
    const place = $('.act'),
      running = active(selected);
    const title = selected.includes(' – ')
      ? `The connection between ${bothEnds(selected).map(machineName).join(' and ')}`
      : machineName(selected);
    place.querySelector('h2').textContent = `${title}, at ${(player.moment.at / 1e6).toFixed(3)} s`;
    const ends = running.map(({ index, began, action }) => {
      const button = make('button', 'end', ENDS[action] ?? `End ${action}`),
        at = now();
      button.onclick = () => change({ end: { fault: index, lasts: at - began } }, at);
      return button;
    });
    const begins = actions(selected).map(([name, keys]) => {
      const button = make('button', '', name);
      button.disabled = running.some(({ action }) => action === keys.do);
      button.onclick = () => fault(keys);
      return button;
    });
    place.querySelector('div').replaceChildren(...ends, ...begins);
  }

  function map() {
    const place = $('.map'),
      picture = place.querySelector('svg'),
      { run, state } = player.moment,
      focused = place.contains(document.activeElement) && document.activeElement.dataset.target;
    place.querySelectorAll('button').forEach(old => old.remove());
    picture.replaceChildren();
    const spread = (all, from = 0, to = 100) => all.map((one, i) => [one, from + ((i + 0.5) / all.length) * (to - from)]);
    const brokers = new Map(spread(run.brokers));
    place.style.setProperty('--brokers', brokers.size);
    const button = (target, x, y, cls, content) => {
      const e = make('button', cls);
      e.append(...content);
      e.type = 'button';
      e.dataset.target = target;
      e.style.left = `${x}%`;
      e.style.top = `${y}%`;
      e.setAttribute('aria-pressed', target === selected);
      e.onclick = () => {
        selected = target;
        show();
      };
      place.append(e);
      return e;
    };
    // A line that bends by `up`, with a button in its middle.
    const link = (one, other, [x1, y1], [x2, y2], up = 0, part = 0.5) => {
      const target = [one, other].join(' – '),
        of = active(target).map(({ action }) => action);
      const cls = of.includes('partition') ? 'cut' : of.length ? 'slow' : '';
      const line = document.createElementNS(picture.namespaceURI, 'path');
      line.setAttribute('d', `M${x1} ${y1}Q${(x1 + x2) / 2} ${(y1 + y2) / 2 - 2 * up} ${x2} ${y2}`);
      line.setAttribute('class', cls);
      picture.append(line);
      const e = button(target, x1 + (x2 - x1) * part, y1 + (y2 - y1) * part - up, `link ${cls}`, [
        { cut: '✂', slow: '…' }[cls] ?? '↔',
      ]);
      e.setAttribute('aria-label', `Connection between ${machineName(one)} and ${machineName(other)}`);
    };
    const clients = spread(played.clients);
    for (const [[name], x] of clients) {
      const leader = brokers.get(state.leader);
      if (leader != null) link(`client(${name})`, `broker(${state.leader})`, [x, 10], [leader, 56], 0, 0.3);
    }
    run.brokers.forEach((one, i) => {
      run.brokers.slice(i + 1).forEach((other, apart) =>
        link(`broker(${one})`, `broker(${other})`, [brokers.get(one), 56], [brokers.get(other), 56], apart * 19),
      );
      link(`broker(${one})`, 'controller', [brokers.get(one), 56], [50, 91], 0, 0.52);
    });
    for (const [[name], x] of clients) {
      const target = `client(${name})`,
        hit = active(target);
      button(target, x, 10, `machine ${hit.length ? 'hit' : ''}`, [name, make('small', '', hit.map(of => of.action).join(', '))]);
    }
    brokers.forEach((x, id) => {
      const { up, power } = state.brokers[id],
        hit = active(`broker(${id})`).filter(() => up);
      const role = state.leader === id ? 'leader' : state.isr.includes(id) ? 'in sync' : 'not in sync';
      const is = !up ? (power ? 'stopped' : 'no power') : [role, ...hit.map(of => of.action)].join(', ');
      const cls = !up ? 'down' : hit.length ? 'hit' : state.leader === id ? 'leads' : '';
      button(`broker(${id})`, x, 56, `machine ${cls}`, [`Broker ${id}`, make('small', '', is)]);
    });
    const hit = active('controller').map(of => of.action);
    button('controller', 50, 91, `machine ${hit.length ? 'hit' : ''}`, ['Controller', make('small', '', hit.join(', '))]);
    if (focused) place.querySelector(`[data-target="${focused}"]`)?.focus({ preventScroll: true });
  }

  // ---- What stands beside it.

  const capital = text => text[0].toUpperCase() + text.slice(1);

  function result() {
    const { headline, is_harmless, is_bug, account } = played.runs[player.moment.tab],
      place = $('.headline');
    place.textContent = capital(headline);
    place.className = `headline ${is_harmless ? '' : is_bug ? 'bad' : 'loss'}`;
    $('.result details').hidden = !account;
    $('.result summary').textContent = account ? capital(account[0]) : '';
    $('.result ol').replaceChildren(...(account ? account[1] : []).map(line => make('li', '', line)));
  }

  function schedule() {
    const { run } = player.moment;
    const items = played.faults.map((of, index) => {
      const began = run.changes.find(c => c.kind === 'fault' && c.args[0] === index),
        item = make('li'),
        when = make('button', '', began ? `${(began.at / 1e6).toFixed(3)} s` : 'never'),
        remove = make('button', '', '✕');
      when.disabled = !began;
      when.title = 'Go to this moment';
      when.onclick = () => player.go(began.at);
      remove.setAttribute('aria-label', `Remove ${of.text}`);
      remove.onclick = () => change({ remove: index });
      item.append(when, make('span', '', of.text), remove);
      return item;
    });
    $('.schedule ol').replaceChildren(...(items.length ? items : [make('li', 'none', 'None yet.')]));
  }

  function settings() {
    const { producers, topics } = played.runs[player.moment.tab].settings,
      topic = Object.values(topics)[0],
      producer = Object.values(producers)[0];
    const show = (name, value) => {
      const field = form.elements[name];
      if (field.options && ![...field.options].some(option => option.value === String(value))) field.add(new Option(value));
      field.value = value;
    };
    for (const name of ['min.insync.replicas', 'unclean.leader.election.enable']) show(name, topic[name]);
    show('flush.messages', topic['flush.messages'] > 1e18 ? '' : topic['flush.messages']);
    form.elements.acks.disabled = !producer;
    if (producer) show('acks', producer.acks);
    for (const name of ['records', 'rate']) form.elements[name].value = played.load[name] ?? '';
  }

  function show() {
    map();
    act();
    result();
    schedule();
    settings();
    $('[name=seed]').textContent = `Seed ${played.seed}: try the next`;
    $('[name=undo]').disabled = !(history.state?.depth > 0);
  }

  // ---- Clicks and keys.

  form.onsubmit = event => event.preventDefault();
  form.onchange = ({ target }) => {
    if (!target.reportValidity()) return;
    const { name, value } = target,
      isText = name === 'acks';
    change({ set: { key: name, value: value === '' ? null : isText ? value : JSON.parse(value) } });
  };
  const topic = () => Object.keys(played.runs[0].settings.topics)[0];
  const start = () => ({ topic: topic(), start: `${now() / 1e6}s` });
  form.elements.produce.onclick = () =>
    change({ workload: { kind: 'produce', ...start(), records: 12, rate: 3, acks: form.elements.acks.value || 'all' } });
  form.elements.consume.onclick = () => change({ workload: { kind: 'consume', ...start(), group: 'readers' } });
  $('[name=seed]').onclick = () => change({ set: { key: 'seed', value: played.seed + 1 } });
  $('[name=stop]').onclick = () => {
    asked++;
    simulator.stop();
    document.body.classList.remove('busy');
    complain('You stopped this run, so the page still shows the one before it.');
  };
  $('[name=undo]').onclick = () => history.back();
  $('[name=save]').onclick = () => {
    const link = make('a');
    link.download = `${document.body.dataset.name}.toml`;
    link.href = URL.createObjectURL(new Blob([area.value], { type: 'application/toml' }));
    link.click();
    URL.revokeObjectURL(link.href);
  };
  let typing = 0;
  area.oninput = () => {
    clearTimeout(typing);
    typing = setTimeout(() => ask({ text: area.value }, player.moment.at, false), 400);
  };
  addEventListener('popstate', ({ state }) => {
    if (state?.text == null || state.text === text) return;
    write(state.text);
    ask({ text: state.text }, state.at, false);
  });

  // A long run shows the records around one moment: others are asked for when the slider stays somewhere else.
  let staying = 0,
    shown = null;
  function follow() {
    const { run, state, at } = player.moment,
      leader = state.brokers[state.leader];
    clearTimeout(staying);
    const isBefore = run.from > 0 && !leader?.log.has(run.from),
      isAfter = run.to < run.log_end && leader?.log.has(run.to - 1);
    if (!leader || at === shown || !(isBefore || isAfter)) return;
    staying = setTimeout(() => {
      shown = at;
      ask({ text }, at, false);
    }, 300);
  }

  player.addEventListener('moment', () => {
    show();
    follow();
  });
  area.value = text;
  // At first there is nothing to break yet.
  if (!location.hash && !player.moment.run.about) player.go(2e6);
  show();
  const letters = location.hash.split('/')[2];
  if (letters)
    unpacked(letters).then(linked => {
      if (linked === text) return;
      write(linked);
      ask({ text: linked }, undefined, false);
    });
})();
