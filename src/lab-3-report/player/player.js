// Plays the scenes that src/player/scene.rs makes: the state at any moment is what its changes, from the first one on,
// come to. Nothing is fetched, and nothing is stored but the address.
(() => {
  'use strict';
  const root = document.querySelector('.player');
  const data = JSON.parse(document.getElementById('player-data').textContent);
  const languages = Object.keys(data.words);
  const calm = matchMedia('(prefers-reduced-motion: reduce)');
  let lang = languages.find(language => navigator.language.startsWith(language)) || languages[0],
    tab = data.opens || 0,
    frame = 0,
    chosen = null,
    timer = 0;
  const answered = {};

  const t = (key, ...values) => (data.words[lang][key] ?? key).replace(/\{(\d)\}/g, (_, n) => values[n]);
  const make = (name, cls, text) => {
    const e = document.createElement(name);
    if (cls) e.className = cls;
    if (text != null) e.textContent = text;
    return e;
  };
  const inWords = texts => texts[lang] ?? texts.en;
  const seconds = us => t('s', (us / 1e6).toFixed(3));
  const isDeleted = why => ['expired', 'compacted', 'deleted with the topic'].includes(why);
  // What a word in the picture means is shown as for a term in a text.
  const hint = e => {
    const term = data.terms[lang].find(({ pattern }) => new RegExp(pattern, 'i').test(e.textContent));
    if (term) e.dataset.term = term.name;
    return e;
  };
  // Of the longest number in a cell.
  let digits = 1;
  const range = (a, b) => Array.from({ length: Math.max(0, b - a) }, (_, i) => a + i);

  // ---- A run: its changes by frame (an instant at which something changes), and the stops among them.

  let runs, names;

  const toRun = of => {
    const changes = of.scene.changes.map(([at, what]) => {
      const [kind, args] = Object.entries(what)[0];
      return { at, kind, args: Array.isArray(args) ? args : [args] };
    });
    const times = [0],
      ends = [0];
    changes.forEach((change, i) => {
      if (change.at > times[times.length - 1]) {
        times.push(change.at);
        ends.push(i);
      }
      ends[ends.length - 1] = i + 1;
    });
    if (of.scene.end > times[times.length - 1]) {
      times.push(of.scene.end);
      ends.push(changes.length);
    }
    const run = { ...of, ...of.scene, changes, times, ends };
    run.markers = new Set(changes.filter(c => c.kind === 'ended').map(c => `${c.args[0]}/${c.args[1]}`));
    run.frameAt = at => {
      let low = 0,
        high = times.length;
      while (high - low > 1) {
        const mid = (low + high) >> 1;
        if (times[mid] <= at) low = mid;
        else high = mid;
      }
      return low;
    };
    run.stops = (of.stops.length && data.lesson ? of.stops : of.stops.concat(ownStops(run, of.stops))).map(stop => ({
      ...stop,
      frame: run.frameAt(stop.at),
    }));
    run.opens = Math.min(of.opens, run.stops.length - 1);
    return run;
  };

  function take(tabs) {
    runs = tabs.map(toRun);
    // The tabs of a lesson show the same offsets.
    if (data.lesson) {
      const to = Math.max(...runs.map(run => run.to));
      runs.forEach(run => {
        run.to = to;
      });
    }
    // What differs between the runs, with classes by their last name.
    const settings = runs.map(run => run.label.split(','));
    names = settings.map(
      (own, i) =>
        own
          .filter((text, at) => settings.some(other => other[at] !== text))
          .map(text => text.replace(/=[\w.]+\.([A-Z]\w*)$/, '=$1'))
          .map(text => (text.length > 40 ? text.split('=')[1] : text))
          .join(', ') || (runs[i].label === '-' ? runs[i].partition : runs[i].label),
    );
  }

  // What follows the story that was written, or is all of it: faults, brokers that stop and start, elections; of many, those
  // spread over the run.
  function ownStops(run, written) {
    const after = written.length ? written[written.length - 1].at : -1,
      most = written.length ? 5 : 14,
      found = after < 0 ? [0] : [];
    let leader;
    for (const { at, kind, args } of run.changes) {
      const matters = ['fault', 'healed', 'down', 'up'].includes(kind)
        ? at > 0
        : kind === 'roles' && leader !== undefined && args[0] !== leader;
      if (kind === 'roles') leader = args[0];
      if (matters && at > after && found[found.length - 1] !== at) found.push(at);
    }
    if (run.end > after) found.push(run.end);
    const every = Math.max(1, (found.length - 1) / (most - 1));
    return range(0, Math.min(most, found.length)).map(i => ({
      at: found[Math.min(found.length - 1, Math.round(i * every))],
    }));
  }

  // ---- The state at a moment.

  function stateAt(run, until) {
    const S = {
      leader: -1,
      lastLeader: -1,
      epoch: -1,
      isr: [],
      elr: [],
      brokers: {},
      records: new Map(),
      readers: run.readers.map(() => ({ log: new Map(), commit: null })),
      faults: new Map(),
      markers: new Map(),
      committed: new Set(),
      stable: null,
    };
    for (const id of run.brokers)
      S.brokers[id] = { up: true, power: true, hw: run.from, disk: run.from, log: new Map(), leads: null };
    for (let i = 0; i < run.ends[until]; i++) apply(S, run.changes[i]);
    return S;
  }

  function apply(S, { kind, args: a }) {
    const broker = S.brokers[a[0]],
      record = value => S.records.get(value) || S.records.set(value, {}).get(value);
    switch (kind) {
      case 'sent':
        record(a[0]).is = 'sent';
        break;
      case 'acked':
        record(a[0]).is = 'ok';
        break;
      case 'failed':
        record(a[0]).is = 'failed';
        break;
      case 'unknown':
        record(a[0]).is = a[1] === 'acks=0' ? 'none' : 'unknown';
        break;
      case 'lost':
        record(a[0]).gone = a[1];
        break;
      case 'back':
        record(a[0]).gone = null;
        break;
      case 'has':
        a[3].forEach((value, i) => broker.log.set(a[1] + i, { value, epoch: a[2] }));
        break;
      case 'gone':
        for (let o = a[1]; o < a[2]; o++) {
          const had = broker.log.get(o);
          if (had) broker.log.set(o, { ...had, why: a[3] });
        }
        break;
      case 'hw':
        // What one broker knows to be committed is committed, whether the others know it or not.
        for (const offset of range(broker.hw, a[1])) S.committed.add(`${offset}/${broker.log.get(offset)?.epoch}`);
        broker.hw = a[1];
        break;
      case 'disk':
        broker.disk = a[1];
        break;
      case 'roles':
        [S.leader, S.epoch, S.isr, S.elr] = a;
        if (S.leader >= 0) S.lastLeader = S.leader;
        break;
      case 'leads':
        broker.leads = a[1];
        break;
      case 'follows':
        broker.leads = null;
        break;
      case 'up':
        if (broker) broker.up = broker.power = true;
        break;
      case 'down':
        if (broker) {
          broker.up = false;
          broker.power = !a[1];
          broker.leads = null;
        }
        break;
      case 'fault':
        S.faults.set(a[0], a[1]);
        break;
      case 'healed':
        S.faults.delete(a[0]);
        break;
      case 'read':
        a[2].forEach((value, i) => {
          const log = S.readers[a[0]].log,
            o = a[1] + i,
            had = log.get(o);
          log.set(o, { value, times: had && had.value === value ? had.times + 1 : 1 });
        });
        break;
      case 'commit':
        S.readers[a[0]].commit = a[1];
        break;
      case 'open':
        for (const value of a) record(value).transaction = 'open';
        break;
      case 'ended':
        S.markers.set(`${a[0]}/${a[1]}`, a[2]);
        for (const value of a[3]) record(value).transaction = a[2] ? 'committed' : 'aborted';
        break;
      case 'stable':
        S.stable = a[0];
        break;
    }
  }

  // ---- Sentences: for the life of a record, and for moments that nobody wrote about.

  // What follows from other changes is shown only if nothing else happened.
  const QUIET = ['hw', 'disk', 'leads', 'follows', 'stable'];

  function sentence(run, { kind, args: a }, S) {
    const reader = () => run.readers[a[0]][0];
    switch (kind) {
      case 'sent':
      case 'acked':
        return t(kind, a[0]);
      case 'failed':
        return t(kind, a[0], a[1]);
      case 'unknown':
        return a[1] === 'acks=0' ? t('nothing', a[0]) : t(kind, a[0], a[1]);
      case 'lost':
        return t(isDeleted(a[1]) ? 'deleted' : 'lost', a[0]);
      case 'back':
        return t('back1', a[0]);
      case 'has':
        if (a[3].every(value => value < 0) && run.markers.has(`${a[1]}/${a[2]}`))
          // At the leader, the event of the transaction tells the same.
          return S.leader === a[0] ? '' : t('copied', a[0], t('marker'), a[1]);
        return t(S.leader === a[0] ? 'wrote' : 'copied', a[0], span(a[3]), a[1]);
      case 'gone':
        return t('gone', a[0], span(range(a[1], a[2]).map(o => (S.brokers[a[0]].log.get(o) || {}).value)), t(a[3]));
      case 'roles':
        return a[0] < 0
          ? t('nobody')
          : (a[0] !== S.leader || a[1] !== S.epoch ? t('leads', a[0], a[1], reason(S, a)) + ' ' : '') +
              t('isr', a[2].join(', '));
      case 'down':
        return a[1] ? t('power', a[0]) : t('stopped1', a[0]);
      case 'up':
        return t('up', a[0]);
      case 'fault':
        return t('fault', inWords(run.faults[a[0]]));
      case 'healed':
        return t('healed', inWords(run.faults[a[0]]));
      case 'read':
        return t('read', reader(), span(a[2]));
      case 'commit':
        return t('commits', reader(), a[1]);
      case 'ended':
        return t(a[2] ? 'txCommitted' : 'txAborted', a[3].length ? span(a[3]) : t('others'), a[0]);
      case 'hw':
        if (a[1] < S.brokers[a[0]].hw) return t('forgot', a[0], a[1]);
        return t(S.leader === a[0] ? 'reached' : 'learned', a[0], a[1]);
      case 'disk':
        return t('flushed', a[0], a[1]);
      case 'leads':
        return t('begins', a[0], a[1]);
      case 'follows':
        return a[1] < 0 ? t('nobody') : t('follows', a[0], a[1]);
      case 'stable':
        return t('stable', a[0]);
    }
    return '';
  }
  // Why a broker could be elected (PartitionChangeBuilder.electAnyLeader). In a new partition there was no choice yet.
  const reason = ({ isr, elr, epoch, lastLeader }, [id, next]) => {
    if (epoch < 0 || next <= epoch) return '';
    if (isr.includes(id)) return t('wasInSync');
    if (elr.includes(id)) return t('wasEligible');
    return t(!isr.length && id === lastLeader ? 'wasLast' : 'wasBehind');
  };
  const span = values => {
    const known = values.filter(v => v >= 0);
    return known.length > 1 ? t('many', known[0], known[known.length - 1]) : t('one', known[0] ?? '?');
  };

  function caption(run) {
    const stop = run.stops.find(stop => stop.frame === frame && stop.say);
    if (stop) return inWords(stop.say);
    if (frame === 0) return t('start');
    if (frame === run.times.length - 1 && run.ends[frame] === run.ends[frame - 1]) return t('end');
    const S = stateAt(run, frame - 1),
      loud = new Set(),
      quiet = new Set();
    for (const change of run.changes.slice(run.ends[frame - 1], run.ends[frame])) {
      const text = sentence(run, change, S);
      if (text) (QUIET.includes(change.kind) ? quiet : loud).add(text);
      apply(S, change);
    }
    const said = [...(loud.size ? loud : quiet)];
    return said.length > 4 ? `${said.slice(0, 3).join(' ')} (${t('more', said.length - 3)})` : said.join(' ');
  }

  // Everything that happened to one record, each with its frame.
  function lifeOf(run, value) {
    const S = stateAt(run, 0),
      events = [],
      places = new Map(),
      committed = new Set();
    for (const id of run.brokers) S.brokers[id].log.clear();
    Object.assign(S, { leader: -1, epoch: -1 });
    let covered = false;
    for (const change of run.changes) {
      const { at, kind, args: a } = change;
      // `who` is where it happened, and `after` the machine whose last event led to it.
      const note = (text, who, after, isLoss) => {
        const cause = events.findLast(event => event.who === after);
        events.push({ at, text, who, cause, isLoss });
      };
      if (['sent', 'failed', 'unknown', 'back'].includes(kind) && a[0] === value) note(sentence(run, change, S), 'p');
      if (kind === 'acked' && a[0] === value) note(sentence(run, change, S), 'p', S.leader);
      if (kind === 'lost' && a[0] === value) note(sentence(run, change, S), null, null, true);
      if (kind === 'has' && a[3].includes(value)) {
        const offset = a[1] + a[3].indexOf(value),
          leads = S.leader === a[0];
        places.set(a[0], offset);
        note(t(leads ? 'wrote' : 'copied', a[0], t('one', value), offset), a[0], leads ? 'p' : S.leader);
      }
      if (kind === 'gone' && places.has(a[0]) && a[1] <= places.get(a[0]) && places.get(a[0]) < a[2]) {
        places.delete(a[0]);
        note(t('gone', a[0], t('one', value), t(a[3])), a[0], null, true);
        covered = false;
      }
      if (kind === 'hw' && a[0] === S.leader && places.has(a[0]) && a[1] > places.get(a[0]) && !covered) {
        covered = true;
        const followers = run.brokers.filter(id => id !== a[0] && places.has(id));
        const last = events.findLast(event => followers.includes(event.who));
        note(t('covered', a[0], value), a[0], last && last.who);
      }
      if (kind === 'read' && a[2].includes(value)) note(t('read', run.readers[a[0]][0], t('one', value)), `r${a[0]}`, S.leader);
      if (kind === 'ended' && a[3].includes(value)) note(sentence(run, change, S), S.leader);
      if (kind === 'commit' && !committed.has(a[0]) && [...places.values()].some(offset => offset < a[1])) {
        committed.add(a[0]);
        note(sentence(run, change, S), `r${a[0]}`);
      }
      apply(S, change);
    }
    return events;
  }

  // The latest events of all records, each with the event on another machine that caused it.
  function messagesOf(run) {
    const S = stateAt(run, -1),
      events = [],
      holds = {},
      follows = {},
      writers = {},
      leads = id => S.brokers[id]?.leads != null;
    for (const change of run.changes.slice(0, run.ends[frame])) {
      const { at, kind, args: a } = change;
      const note = (who, from, values = []) => {
        // A deposed leader still appends as the leader.
        const text = sentence(run, change, { ...S, leader: leads(who) ? who : -1 });
        if (!text) return;
        events.push({ at, text, who, cause: holds[[from, values.at(-1)]], isLoss: kind === 'down' });
        for (const value of values.filter(value => value >= 0)) {
          holds[[who, value]] = events.at(-1);
          if (from === 'p') writers[value] = who;
        }
      };
      if (kind === 'follows') follows[a[0]] = a[1];
      if (kind === 'sent') note('p', null, a);
      if (kind === 'has') note(a[0], leads(a[0]) ? 'p' : (follows[a[0]] ?? S.leader), a[3]);
      if (kind === 'acked') note('p', leads(writers[a[0]]) || !leads(S.leader) ? writers[a[0]] : S.leader, a);
      if (kind === 'read') note(`r${a[0]}`, S.leader, a[2]);
      if (['down', 'up'].includes(kind) && at && S.brokers[a[0]]) note(a[0]);
      apply(S, change);
    }
    return events.slice(-12);
  }

  // ---- The page.

  root.innerHTML = `<div class="head"><div class="tabs" role="tablist"></div><div class="faults"></div><button class="language" hidden></button></div>
<div class="stage" role="tabpanel"><div class="board" role="grid"></div>
<div class="controls"><button class="back"></button><div class="track"><input type="range" min="0" step="1"></div><button class="next"></button></div>
<div class="say" aria-live="polite"><p class="when"></p><p class="text"></p></div><div class="asked"></div><ul class="legend"></ul>
<section class="life" hidden></section></div><section class="whole" hidden></section>
<details class="messages"><summary></summary><div class="life"></div></details><details class="signs"><summary></summary></details><svg style="display:none"></svg>`;
  const $ = selector => root.querySelector(selector);
  const slider = $('input');
  let lanes = [],
    isMoving = false;

  function build() {
    const run = runs[tab],
      board = $('.board'),
      width = run.to - run.from;
    board.replaceChildren();
    $('.faults').hidden = !run.faults.length;
    board.style.setProperty('--n', width);
    board.setAttribute('aria-label', t('board', run.partition, run.from, run.to - 1));
    digits = String(run.changes.reduce((most, c) => (c.kind === 'sent' ? Math.max(most, c.args[0]) : most), run.to)).length;
    board.classList.toggle('long', digits > 3);
    lanes = [];
    const row = (cls, draw) => {
      const row = make('div', `row ${cls}`),
        who = make('div', 'who'),
        lane = make('div', 'lane');
      row.setAttribute('role', 'row');
      who.setAttribute('role', 'rowheader');
      row.append(who, lane);
      board.append(row);
      lanes.push({ row, who, lane, cells: new Map(), bars: {}, draw });
      return lanes[lanes.length - 1];
    };
    row('sends', drawSends);
    const ruler = make('div', 'row ruler');
    ruler.setAttribute('aria-hidden', 'true');
    const numbers = make('div', 'lane');
    const every = run.to > 999 ? 5 : run.to > 99 ? 2 : 1;
    range(run.from, run.to).forEach(o => numbers.append(make('i', '', o % every ? '' : o)));
    const name = make('div', 'who');
    name.append(hint(make('span', '', t('offset'))));
    ruler.append(name, numbers);
    board.append(ruler);
    run.brokers.forEach(id => row('', (lane, S) => drawBroker(lane, S, id)));
    run.readers.forEach((_, at) => row('reader', (lane, S) => drawReader(lane, S, at)));
    slider.max = run.times.length - 1;
    $('.track')
      .querySelectorAll('i')
      .forEach(mark => mark.remove());
    run.stops.forEach((stop, i) => {
      const mark = make('i', i === run.opens && run.stops[i].say && !data.lesson ? 'key' : '');
      mark.style.setProperty('--at', stop.frame / (run.times.length - 1 || 1));
      $('.track').append(mark);
    });
    fit();
  }

  // Cells are as wide as the page allows, and as their numbers need. What does not fit scrolls.
  function fit() {
    const run = runs[tab],
      narrow = innerWidth <= 640;
    const room =
      $('.board').clientWidth -
      10 -
      (narrow ? 0 : 10.5 * parseFloat(getComputedStyle(document.documentElement).fontSize));
    const width = Math.floor(room / (run.to - run.from)) - 3;
    root.style.setProperty('--c', `${Math.max(width < 22 ? 27 : Math.min(44, width), digits > 3 ? digits * 7 + 5 : 0)}px`);
  }

  // Makes the cells of a lane the wanted ones, and keeps those that stay.
  function fill(lane, wanted) {
    const before = lane.cells;
    lane.cells = new Map();
    for (const { key, column, text, cls, label, value, badge, small } of wanted) {
      let cell = before.get(key);
      if (!cell) {
        cell = make('span', isMoving ? 'new' : 'c');
        cell.setAttribute('role', 'gridcell');
        cell.tabIndex = -1;
        lane.lane.append(cell);
      }
      before.delete(key);
      lane.cells.set(key, cell);
      const looks = `${cls}|${text}|${badge}|${small}|${label}`;
      if (cell.looks === looks) {
        cell.className = cell.className.replace(' new', '');
        continue;
      }
      cell.looks = looks;
      cell.className = `c ${cls}${cell.className === 'new' ? ' new' : ''}`;
      cell.textContent = text;
      if (badge) cell.append(make('u', '', badge));
      if (small != null) cell.append(make('sup', '', small));
      cell.setAttribute('aria-label', label);
      cell.title = label;
      cell.dataset.value = value;
      if (column != null) {
        cell.style.gridColumn = column + 1;
        cell.style.gridRow = 1;
      }
    }
    before.forEach(cell => cell.remove());
  }

  function bar(lane, name, offset, text) {
    let bar = lane.bars[name];
    if (offset == null) {
      if (bar) bar.remove();
      delete lane.bars[name];
      return;
    }
    if (!bar) {
      bar = lane.bars[name] = make('div', `bar ${name}`);
      bar.setAttribute('aria-hidden', 'true');
      lane.lane.append(bar);
    }
    const run = runs[tab];
    bar.style.setProperty('--at', offset - run.from);
    bar.classList.toggle('left', offset - run.from > (run.to - run.from) / 2);
    bar.replaceChildren(...(text ? [hint(make('span', '', text))] : []));
  }

  // Where the rows are wider than the page, its edge fades, and the chosen record or else the newest one is in view.
  function fade() {
    const board = $('.board');
    board.classList.toggle('more', board.scrollLeft + board.clientWidth < board.scrollWidth - 8);
  }
  function scroll() {
    const board = $('.board'),
      cells = [...board.querySelectorAll('.row:not(.sends) .c')].sort((a, b) => b.offsetLeft - a.offsetLeft),
      cell = cells.find(cell => cell.matches('.chosen')) ?? cells[0];
    if (cell && board.scrollWidth > board.clientWidth) {
      const names = innerWidth <= 640 ? 0 : lanes[0].who.offsetWidth,
        end = cell.offsetLeft + 2 * cell.offsetWidth - (board.clientWidth - names);
      board.scrollLeft = Math.max(end, Math.min(board.scrollLeft, cell.offsetLeft - cell.offsetWidth));
    }
    fade();
  }

  const head = (lane, name, pills, lines) => {
    const looks = JSON.stringify([name, pills, lines]);
    if (lane.looks === looks) return;
    lane.looks = looks;
    const title = make('div');
    lane.who.replaceChildren();
    title.append(make('b', '', name));
    lines.forEach(([text, cls]) => (pills ? title : lane.who).append(' ', hint(make('span', cls, text))));
    lane.who.prepend(title);
    if (pills) lane.who.append(...pills.map(([text, cls]) => hint(make('span', `pill ${cls}`, text))));
  };

  const inTransaction = record => (['open', 'aborted'].includes(record?.transaction) ? ` tx-${record.transaction}` : '');
  const aboutTransaction = record =>
    inTransaction(record) && ` ${t(record.transaction === 'open' ? 'lOpenTx' : 'lAborted')}`;

  function drawSends(lane, S) {
    const signs = { ok: '✓', failed: '✗', unknown: '?' };
    const labels = { sent: 'lWait', ok: 'lAck', none: 'lWait', failed: 'lFailed', unknown: 'lWait' };
    const wanted = [...S.records]
      .filter(([, record]) => record.is)
      .sort((a, b) => a[0] - b[0])
      .map(([value, record]) => {
        const isLost = record.gone && !isDeleted(record.gone) && ['ok', 'none'].includes(record.is);
        return {
          key: value,
          value,
          text: value,
          cls: `r ${record.is}${isLost ? ' lost' : ''}${inTransaction(record)}`,
          badge: isLost && record.is === 'ok' ? '✓' : signs[record.is],
          label: `${t('life', value)}: ${t(isLost ? 'lLost' : labels[record.is])}${aboutTransaction(record)}`,
        };
      });
    head(lane, t('producer'), null, [[t('sends'), '']]);
    fill(lane, wanted);
  }

  function drawBroker(lane, S, id) {
    const run = runs[tab],
      b = S.brokers[id],
      leads = S.leader === id,
      lines = [];
    if (!b.up) lines.push([t(b.power ? 'stopped' : 'dark'), 'warn']);
    if (b.up) lines.push([t(S.isr.includes(id) ? 'insync' : S.elr.includes(id) ? 'elr' : 'behind'), '']);
    else if (S.isr.includes(id) && !leads) lines.push([t('still'), '']);
    if (b.up && b.leads != null && !leads) lines.push([t('believes'), 'warn']);
    const pills = leads ? [[`${t('leader')} · ${t('epoch', S.epoch)}`, `e${S.epoch % 6}`]] : [];
    head(lane, t('broker', id), pills, lines);
    lane.row.classList.toggle('down', !b.up);
    const wanted = [...b.log].map(([offset, r]) => {
      const open = offset >= b.hw,
        isUnaware = open && S.committed.has(`${offset}/${r.epoch}`),
        column = offset - run.from,
        value = r.value,
        marker = S.markers.get(`${offset}/${r.epoch}`),
        record = S.records.get(value),
        text = marker != null ? (marker ? '✓' : '✗') : value < 0 ? '·' : value;
      const place = `${t('life', value < 0 ? text : value)}, ${t('offset')} ${offset}, ${t('epoch', r.epoch)}`;
      if (r.why)
        return {
          key: `g${offset}/${r.epoch}`,
          column,
          value,
          text,
          cls: `ghost${isDeleted(r.why) ? ' mild' : ''}`,
          label: `${place}: ${t(r.why)}`,
        };
      return {
        key: `${offset}/${r.epoch}`,
        column,
        value,
        text,
        cls: `e${r.epoch % 6}${open ? ' open' : ''}${isUnaware ? ' unaware' : ''}${offset < b.disk ? ' disk' : ''}${
          value >= 0 && value !== offset ? ' moved' : ''
        }${marker != null ? ' marker' : inTransaction(record)}`,
        small: S.isMixed && (b.log.get(offset - 1) || {}).epoch !== r.epoch ? `e${r.epoch}` : null,
        label: `${marker != null ? t('lMarker') : `${place}.`} ${open ? t(isUnaware ? 'lUnaware' : 'lOpen') : ''}${aboutTransaction(record)}`,
      };
    });
    fill(lane, wanted);
    bar(lane, 'lso', b.up && leads && S.stable != null && S.stable < b.hw ? S.stable : null, t('lso'));
    bar(lane, 'hw', b.up ? b.hw : null, `${run.from && b.hw === run.from ? '◂ ' : ''}${leads ? t('hw') : ''}`);
    lane.bars.hw?.classList.toggle('late', b.hw < (S.brokers[S.leader]?.hw ?? 0));
  }

  function drawReader(lane, S, at) {
    const run = runs[tab],
      [name, group] = run.readers[at],
      reader = S.readers[at];
    head(lane, name, null, [[group ? t('group', group) : t('reads'), '']]);
    // What lies before the committed offset is not read again: if it was not read at all, it is skipped.
    const last = Math.max(-1, ...reader.log.keys()),
      skipped = group
        ? range(run.from, Math.min(reader.commit ?? 0, last)).filter(offset => !reader.log.has(offset))
        : [];
    const valueAt = offset => (S.brokers[S.leader]?.log.get(offset) || {}).value ?? '';
    fill(
      lane,
      [...reader.log]
        .map(([offset, r]) => ({
          key: `${offset}/${r.value}`,
          column: offset - run.from,
          value: r.value,
          text: r.value,
          cls: `read${r.times > 1 ? ' again' : ''}`,
          small: r.times > 1 ? `×${r.times}` : null,
          label: t('read', name, t('one', r.value)),
        }))
        .concat(
          skipped.map(offset => ({
            key: `s${offset}`,
            column: offset - run.from,
            value: valueAt(offset),
            text: valueAt(offset),
            cls: 'ghost',
            label: t('skipped', name, valueAt(offset)),
          })),
        ),
    );
    bar(lane, 'commit', group ? reader.commit : null, t('commit'));
  }

  // Epochs are named as soon as there are several.
  const isMixed = S =>
    new Set([S.epoch, ...Object.values(S.brokers).flatMap(b => [...b.log.values()].map(r => r.epoch))]).size > 1;

  function draw(moves) {
    isMoving = moves;
    const run = runs[tab],
      S = stateAt(run, frame);
    S.isMixed = isMixed(S);
    lanes.forEach(lane => lane.draw(lane, S));
    root.querySelectorAll('.c.chosen').forEach(cell => cell.classList.remove('chosen'));
    const marked = chosen ?? (run.about || [])[1];
    if (marked != null)
      root.querySelectorAll(`.board .c[data-value="${marked}"]`).forEach(cell => cell.classList.add('chosen'));
    $('.faults').replaceChildren(...[...S.faults.keys()].map(index => make('span', '', inWords(run.faults[index]))));
    slider.value = frame;
    cursor();
    // For a page that shows more about the moment.
    root.moment = { run, tab, state: S, at: run.times[frame], next: run.times[frame + 1] ?? Infinity };
    root.dispatchEvent(new Event('moment'));
    if (isMoving) return;
    rove();
    scroll();
    legend();
    tell();
  }

  // What is said about the moment.
  function tell() {
    const run = runs[tab];
    const at = run.stops.findIndex(stop => stop.frame === frame),
      when = seconds(run.times[frame]);
    const where = [
      when,
      at >= 0 && t('step', at + 1, run.stops.length),
      run.about && `${run.about[0]}: ${run.about[1]}`,
    ]
      .filter(Boolean)
      .join(' · ');
    slider.setAttribute('aria-valuetext', where);
    $('.when').textContent = where;
    explain($('.text'), caption(run));
    ask(at);
    $('.back').disabled = frame === 0;
    $('.next').disabled = frame >= run.stops[run.stops.length - 1].frame;
    if (chosen != null) showLife();
    showMessages();
  }

  // Terms are marked where a text, or a lesson, uses them first.
  function explain(place, text) {
    // A screen reader reads what is set, even if it is the same.
    if (place.said === lang + frame + text) return;
    place.said = lang + frame + text;
    place.textContent = text;
    const before = data.lesson ? runs[tab].stops.filter(stop => stop.frame < frame).map(stop => inWords(stop.say)) : [];
    for (const { name, pattern } of data.terms[lang]) {
      const written = new RegExp(lang === 'zh' ? pattern : `(?<![.-])\\b(?:${pattern})\\b(?![-(]|\\.\\w)`, 'i');
      if (before.some(text => written.test(text))) continue;
      const node = [...place.childNodes].find(node => node.nodeType === 3 && written.test(node.data));
      if (!node) continue;
      const found = node.data.match(written),
        rest = node.splitText(found.index);
      rest.splitText(found[0].length);
      const mark = make('button', 'term', found[0]);
      mark.dataset.term = name;
      rest.replaceWith(mark);
    }
  }

  function ask(at) {
    const stop = runs[tab].stops[at],
      place = $('.asked'),
      key = `${tab}/${at}`;
    place.replaceChildren(...(data.lesson && at === runs[tab].stops.length - 1 ? [inShort()] : []));
    if (!stop || !stop.ask) return;
    const box = make('div', 'ask'),
      list = make('div'),
      verdict = make('p'),
      { ask, answers, right } = stop.ask;
    verdict.setAttribute('role', 'status');
    box.setAttribute('role', 'group');
    answers.forEach((answer, i) => {
      const button = make(
        'button',
        key in answered && (i === right ? 'right' : i === answered[key] ? 'wrong' : ''),
        inWords(answer),
      );
      button.onclick = () => {
        answered[key] = i;
        ask_again(at, i);
      };
      list.append(button);
    });
    if (key in answered) verdict.textContent = t(answered[key] === right ? 'yes' : 'no');
    box.append(make('b', '', inWords(ask)), list, verdict);
    place.append(box);
  }
  // What a lesson was about, and the way to the same steps under another setting.
  function inShort() {
    const box = make('div', 'ask'),
      next = tab + 1;
    box.append(make('b', '', t('short')), make('p', '', inWords(data.lesson)));
    if (runs[next]) {
      const buttons = make('div'),
        button = make('button', 'other', `${t('other', nameOf(next))} →`);
      button.onclick = () => {
        turn(next);
        go(runs[next].stops[0].frame);
        $('.next').focus({ preventScroll: true });
      };
      buttons.append(button);
      box.append(buttons);
    }
    return box;
  }
  function ask_again(at, focus) {
    ask(at);
    if (chosen != null) showLife();
    $('.asked').querySelectorAll('button')[focus].focus();
  }

  // ---- The whole run at a glance: a click leads to that moment.

  const svg = (name, attributes) => {
    const e = document.createElementNS($('svg').namespaceURI, name);
    for (const key in attributes) e.setAttribute(key, attributes[key]);
    return e;
  };

  function whole() {
    const run = runs[tab],
      place = $('.whole'),
      end = run.end || 1,
      x = at => Math.round((Math.min(at, end) / end) * 1e4) / 10;
    place.hidden = !run.rates;
    place.replaceChildren(make('h3', '', t('whole')));
    if (!run.rates) return;
    const lane = (name, spans, cls) => {
      const line = make('div', cls),
        picture = svg('svg', { viewBox: '0 0 1000 100', preserveAspectRatio: 'none', 'aria-hidden': true });
      // What is too narrow to be seen is as wide as a pixel.
      for (const [from, to, kind, height, title] of spans) {
        const bar = svg('rect', {
          x: x(from),
          width: Math.max(1, x(to) - x(from)),
          y: 100 - height,
          height,
          class: kind,
        });
        if (title) {
          bar.append(svg('title'));
          bar.firstChild.textContent = title;
        }
        picture.append(bar);
      }
      picture.onclick = event => {
        const box = picture.getBoundingClientRect();
        go(run.frameAt(((event.clientX - box.left) / box.width) * end));
      };
      line.append(make('span', '', name), picture);
      place.append(line);
    };
    const hits = [],
      open = new Map(),
      roles = new Map(run.brokers.map(id => [id, []])),
      S = stateAt(run, 0);
    const role = id =>
      !S.brokers[id].up
        ? 'off'
        : S.leader === id
          ? `lead e${S.epoch % 6}`
          : S.isr.includes(id)
            ? 'isr'
            : S.elr.includes(id)
              ? 'elr'
              : '';
    const note = at =>
      roles.forEach((spans, id) => {
        const last = spans[spans.length - 1],
          now = role(id);
        if (last && last[2] === now) return;
        if (last) last[1] = at;
        spans.push([at, end, now]);
      });
    note(0);
    for (const change of run.changes) {
      const { kind, at, args: a } = change;
      if (kind === 'fault') open.set(a[0], at);
      if (kind === 'healed' && open.has(a[0])) {
        hits.push([open.get(a[0]), at, 'hit', 100, inWords(run.faults[a[0]])]);
        open.delete(a[0]);
      }
      if (['roles', 'up', 'down'].includes(kind)) {
        apply(S, change);
        note(at);
      }
    }
    open.forEach((at, index) => hits.push([at, end, 'hit', 100, inWords(run.faults[index])]));
    if (hits.length) lane(t('faults'), hits);
    roles.forEach((spans, id) =>
      lane(
        t('broker', id),
        spans.filter(span => span[2]).map(([from, to, kind]) => [from, to, kind, kind === 'off' ? 14 : 100]),
      ),
    );
    // After a pause everything is acknowledged at once: what is far above the usual rate is cut off. Latencies differ by
    // powers of ten.
    const { part, sent, acked, lost, p99 } = run.rates,
      top = 1.5 * Math.max(1, ...sent),
      slowest = Math.max(2, ...p99);
    const bars = (values, kind, height) =>
      values
        .map((value, i) => [i * part, (i + 1) * part, kind, Math.min(100, height(value) * 100)])
        .filter(bar => bar[3]);
    const rate = value => value / top,
      rounded = n => (n < 10 ? n.toFixed(1) : Math.round(n));
    lane(
      t('perSecond', rounded((top / part) * 1e6)),
      [...bars(sent, 'sent', rate), ...bars(acked, 'acked', rate), ...bars(lost, 'gone', rate)],
      'tall',
    );
    if (p99.some(value => value))
      lane(
        t('latency', slowest),
        bars(p99, 'late', value => Math.log(1 + value) / Math.log(1 + slowest)),
        'tall',
      );
    const axis = make('div', 'axis'),
      scale = make('div');
    range(0, 6).forEach(i => scale.append(make('span', '', t('s', ((end * i) / 5e6).toFixed(end < 2e7 ? 1 : 0)))));
    axis.append(make('span'), scale);
    place.append(axis, make('div', 'cursor'));
  }

  function cursor() {
    const run = runs[tab],
      picture = $('.whole svg'),
      line = $('.cursor');
    if (!line) return;
    const box = picture.getBoundingClientRect();
    line.style.left = `${box.left - $('.whole').getBoundingClientRect().left + (run.times[frame] / (run.end || 1)) * box.width}px`;
  }

  // A life must not give away the answer to a question.
  function toldUntil(run) {
    const asked = run.stops.find((stop, i) => stop.ask && !(`${tab}/${i}` in answered));
    return asked ? run.times[Math.max(frame, asked.frame)] : Infinity;
  }

  function showLife() {
    const run = runs[tab],
      place = $('.life'),
      until = toldUntil(run),
      key = `${tab}/${chosen}/${lang}/${until}`;
    place.hidden = false;
    if (place.key !== key) {
      place.key = key;
      const title = make('h3', '', t('life', chosen)),
        close = make('button', 'close', `✕ ${t('close')}`);
      close.onclick = () => choose(null);
      title.append(close);
      place.events = lifeOf(run, chosen).filter(({ at }) => at <= until);
      place.replaceChildren(title, listOf(place.events));
      drawLife(place);
    }
    const buttons = place.querySelectorAll('li button');
    place.events.forEach(({ at }, i) => buttons[i].classList.toggle('future', at > run.times[frame]));
  }

  function showMessages() {
    const place = $('.messages div'),
      hadFocus = place.contains(document.activeElement);
    $('.messages summary').textContent = t('messages');
    if (!$('.messages').open) return;
    place.events = messagesOf(runs[tab]);
    place.replaceChildren(make('h3', '', t('latest')), listOf(place.events));
    drawLife(place, true);
    if (hadFocus) place.querySelector('li:last-child button')?.focus();
  }

  function listOf(events) {
    const list = make('ol');
    for (const { at, text } of events) {
      const item = make('li'),
        button = make('button');
      button.append(make('time', '', seconds(at)), make('span', '', text));
      button.onclick = () => root.go(at);
      item.append(button);
      list.append(item);
    }
    return list;
  }

  // Beside the events, who told whom: a line per machine, and time goes down.
  function drawLife(place, showsIdle) {
    const { events } = place,
      items = [...place.querySelectorAll('li')],
      run = runs[tab];
    if (!items.length) return;
    const all = ['p', ...run.brokers, ...run.readers.map((_, i) => `r${i}`)];
    const machines = all.filter(who => showsIdle || events.some(event => event.who === who));
    const x = who => 12 + machines.indexOf(who) * 24,
      y = i => items[i].offsetTop - items[0].offsetTop + items[i].offsetHeight / 2 + 18;
    const width = machines.length * 24,
      picture = svg('svg', { width, height: 0, 'aria-hidden': true });
    // Its width decides where the texts wrap.
    place.querySelector('svg')?.remove();
    place.append(picture);
    const height = y(items.length - 1) + 14;
    picture.setAttribute('height', height);
    for (const who of machines) {
      const name = svg('text', { x: x(who), y: 11 });
      name.textContent =
        who === 'p'
          ? t('producer')[0]
          : String(who).replace(/r(.*)/, (_, i) => t('reader') + (run.readers[i][0].match(/\d+$/) ?? ''));
      picture.append(name, svg('line', { x1: x(who), x2: x(who), y1: 16, y2: height }));
    }
    events.forEach(({ who, cause, isLoss }, i) => {
      if (who == null) return;
      if (cause?.who != null) {
        const from = { x1: x(cause.who), y1: events.includes(cause) ? y(events.indexOf(cause)) : 16 };
        picture.append(svg('line', { ...from, x2: x(who), y2: y(i), class: 'told' }));
      }
      picture.append(svg('circle', { cx: x(who), cy: y(i), r: 4.5, class: isLoss ? 'loss' : '' }));
    });
  }

  function choose(value) {
    chosen = value;
    if (value == null) {
      $('.life').hidden = true;
      $('.life').key = null;
      slider.focus({ preventScroll: true });
    }
    draw();
  }

  // ---- Moving through time.

  function stopWalking() {
    cancelAnimationFrame(timer);
    timer = 0;
  }
  function go(to) {
    stopWalking();
    frame = Math.max(0, Math.min(to, runs[tab].times.length - 1));
    draw();
    address();
    reveal();
  }
  // On a small screen, the text of a lesson can be below the edge.
  function reveal() {
    if (data.lesson) ($('.ask') ?? $('.say')).scrollIntoView({ block: 'nearest' });
  }

  // Shows what lies between, faster the more there is.
  function walk(to) {
    if (timer) {
      go(to);
      return;
    }
    const from = frame,
      between = Math.abs(to - from);
    if (calm.matches || between < 2 || to < from) {
      go(to);
      return;
    }
    const lasts = Math.min(3000, 300 + between * 75),
      begun = performance.now();
    frame = to;
    tell();
    frame = from;
    const step = now => {
      const part = Math.min(1, (now - begun) / lasts);
      if (part === 1) {
        go(to);
        return;
      }
      const next = from + Math.floor(part * between);
      if (next !== frame) {
        frame = next;
        draw(true);
      }
      timer = requestAnimationFrame(step);
    };
    timer = requestAnimationFrame(step);
  }
  const target = forward => {
    const frames = runs[tab].stops.map(stop => stop.frame);
    return forward ? frames.find(f => f > frame) : (frames.filter(f => f < frame).pop() ?? 0);
  };
  function move(forward) {
    if (timer && walk.to != null) {
      const to = walk.to;
      walk.to = null;
      go(to);
      if (forward) return;
    }
    const to = target(forward);
    if (to != null) {
      walk.to = to;
      walk(to);
    }
  }

  // The same moment of another run is as long after the same fault.
  function sameMoment(from, to) {
    const at = from.stops.findIndex(stop => stop.frame === frame);
    if (data.lesson && at >= 0) return to.stops[Math.min(at, to.stops.length - 1)].frame;
    const now = from.times[frame],
      began = run => run.changes.filter(c => c.kind === 'fault');
    const last = began(from)
        .filter(c => c.at <= now)
        .pop(),
      other = last && began(to).find(c => c.args[0] === last.args[0]);
    return to.frameAt(other ? other.at + now - last.at : now);
  }

  const inAddress = run => encodeURIComponent(run.label).replace(/%3D/g, '=').replace(/%2C/g, ',');

  // `#acks=1/3`: a run and its third step; `#acks=1/1.856214s`: any moment.
  function address() {
    const run = runs[tab],
      at = run.stops.findIndex(stop => stop.frame === frame);
    const where = at < 0 ? `${run.times[frame] / 1e6}s` : at + 1;
    const language = languages.length > 1 ? `/${lang}` : '';
    try {
      history.replaceState(history.state, '', `#${inAddress(run)}/${where}${language}${root.address ?? ''}`);
    } catch {
      /* a page inside another has no address */
    }
  }
  function follow() {
    const [label, where, language] = location.hash.slice(1).split('/');
    const wanted = runs.findIndex(run => inAddress(run) === label);
    if (wanted < 0 || !where) return false;
    if (languages.includes(language)) lang = language;
    tab = wanted;
    const run = runs[tab],
      stop = run.stops[where - 1];
    frame = stop ? stop.frame : run.frameAt(Math.round(parseFloat(where) * 1e6) || 0);
    return true;
  }

  function turn(to) {
    const next = sameMoment(runs[tab], runs[to]);
    stopWalking();
    tab = to;
    frame = next;
    all();
    address();
  }

  const nameOf = i => (runs[i].name ? inWords(runs[i].name) : names[i]);
  function tabs() {
    const place = $('.tabs');
    place.hidden = data.lesson && runs.length < 2;
    place.setAttribute('aria-label', t('tabs'));
    place.replaceChildren(
      ...runs.map((run, i) => {
        const button = make('button', '', nameOf(i));
        button.setAttribute('role', 'tab');
        button.setAttribute('aria-selected', i === tab);
        button.tabIndex = i === tab ? 0 : -1;
        button.onclick = () => turn(i);
        return button;
      }),
    );
    $('.stage').setAttribute('aria-label', nameOf(tab));
  }

  function signs() {
    const place = $('.signs'),
      list = make('dl');
    place.querySelector('summary').textContent = t('keys');
    for (const { name, meaning } of data.terms[lang]) list.append(make('dt', '', name), make('dd', '', meaning));
    place.querySelectorAll('dl,p').forEach(old => old.remove());
    place.append(make('p', '', t('keysText')), list);
  }

  // The signs that the picture has now: how each one looks, its meaning, and where to find one.
  const SIGNS = [
    ['c r sent', 'lWait', '.r:not(.ok, .lost, .failed)'],
    ['c r failed', 'lFailed', '.r.failed'],
    ['c r ok', 'lAck', '.r.ok:not(.lost)'],
    ['c r lost', 'lLost', '.r.lost'],
    ['c e0', 'lDone', '.lane > [class^="c e"]:not(.open, .marker, .tx-open, .tx-aborted)'],
    ['c e0 open', 'lOpen', '.open:not(.unaware)'],
    ['c e0 open unaware', 'lUnaware', '.unaware'],
    ['c e0', 'lMoved', '.moved'],
    ['c epoch', 'lEpoch', '.row:not(.reader) sup'],
    ['c ghost', 'lGhost', '.row:not(.reader) .ghost'],
    ['c ghost', 'lSkipped', '.reader .ghost'],
    ['c e0 disk', 'lDisk', '.disk'],
    ['c e0 tx-open', 'lOpenTx', '[class^="c e"].tx-open'],
    ['c e0 tx-aborted', 'lAborted', '[class^="c e"].tx-aborted'],
    ['c e0 marker', 'lMarker', '.marker'],
    ['bar hw', 'lHw', '.hw.late'],
    ['bar lso', 'lLso', '.lso'],
  ];
  function legend() {
    const present = SIGNS.filter(([, , where]) => $(`.board ${where}`));
    const newest = [...root.querySelectorAll('.board .row:not(.reader) sup')].map(mark => +mark.textContent.slice(1));
    const epoch = Math.max(0, ...newest);
    $('.legend').replaceChildren(
      ...present.map(([cls, text]) => {
        const item = make('li'),
          inside = cls.startsWith('bar') ? '' : cls.endsWith('marker') ? '✓' : '7',
          sign = make('span', cls.replace('epoch', `e${epoch % 6}`), inside);
        if (/ok|lost|failed/.test(cls)) sign.append(make('u', '', cls.endsWith('failed') ? '✗' : '✓'));
        if (text === 'lEpoch') sign.append(make('sup', '', `e${epoch}`));
        sign.setAttribute('aria-hidden', 'true');
        item.append(sign, t(text, epoch));
        return item;
      }),
    );
  }

  function speak() {
    const other = languages[(languages.indexOf(lang) + 1) % languages.length],
      button = $('.language');
    document.documentElement.lang = lang;
    const title = document.querySelector(`h1 [lang=${lang}]`);
    if (title) document.title = title.textContent;
    button.hidden = languages.length < 2;
    button.lang = other;
    button.textContent = { en: 'English', zh: '中文' }[other];
    button.onclick = () => {
      lang = other;
      all();
      address();
    };
  }

  function all() {
    speak();
    $('.back').textContent = `← ${t('back')}`;
    $('.next').textContent = `${t('next')} →`;
    slider.setAttribute('aria-label', t('moment'));
    tabs();
    build();
    whole();
    signs();
    draw();
  }

  // ---- Keys, clicks, explanations.

  // One record is reached by Tab, the others by the arrow keys.
  function rove() {
    const cells = [...root.querySelectorAll('.board .c')];
    if (cells.length && !cells.some(cell => cell.tabIndex === 0)) cells[0].tabIndex = 0;
  }
  function step(cell, key) {
    const all = [...root.querySelectorAll('.board .c')],
      here = cell.getBoundingClientRect();
    const sideways = key === 'ArrowLeft' || key === 'ArrowRight',
      sign = key === 'ArrowRight' || key === 'ArrowDown' ? 1 : -1;
    const way = other => {
      const there = other.getBoundingClientRect(),
        x = there.x - here.x,
        y = there.y - here.y;
      return sideways ? [x * sign, Math.abs(y) * 99] : [y * sign, Math.abs(x)];
    };
    const next = all
      .map(other => [other, ...way(other)])
      .filter(([, along]) => along > 4)
      .sort((a, b) => a[1] + a[2] - b[1] - b[2])[0];
    if (!next) return;
    all.forEach(other => {
      other.tabIndex = -1;
    });
    next[0].tabIndex = 0;
    next[0].focus();
  }

  document.addEventListener('keydown', event => {
    const on = event.target,
      arrows = ['ArrowLeft', 'ArrowRight', 'ArrowUp', 'ArrowDown'],
      isSideways = arrows.indexOf(event.key) < 2;
    if (event.key === 'Escape') {
      if (!hide() && chosen != null) choose(null);
      return;
    }
    if (event.ctrlKey || event.metaKey || event.altKey || !arrows.concat('Enter', ' ').includes(event.key)) return;
    if (on.matches('.player .board .c')) {
      if (arrows.includes(event.key)) step(on, event.key);
      else pick(on);
    } else if (on.matches('.player [role=tab]') && arrows.includes(event.key)) {
      turn((tab + (event.key === 'ArrowRight' || event.key === 'ArrowDown' ? 1 : runs.length - 1)) % runs.length);
      $('[role=tab][aria-selected=true]').focus();
    } else if (
      arrows.includes(event.key) &&
      (on === slider || (isSideways && !on.matches('input, textarea, select') && isSeen()))
    ) {
      const forward = event.key === 'ArrowRight' || event.key === 'ArrowUp';
      if (event.shiftKey) go(frame + (forward ? 1 : -1));
      else move(forward);
    } else return;
    event.preventDefault();
  });
  const isSeen = () => {
    const { top, bottom } = root.getBoundingClientRect();
    return bottom > 0 && top < innerHeight;
  };
  function pick(cell) {
    if (cell.dataset.value >= 0) {
      choose(+cell.dataset.value);
      $('.life .close').focus({ preventScroll: true });
    }
  }

  let tip = null;
  function hide() {
    if (!tip) return false;
    tip.remove();
    tip = null;
    return true;
  }
  function show(mark) {
    hide();
    const known = data.terms[lang].find(term => term.name === mark.dataset.term);
    if (!known) return;
    tip = make('div', 'tip', known.meaning);
    tip.setAttribute('role', 'tooltip');
    root.append(tip);
    const at = mark.getBoundingClientRect(),
      box = root.getBoundingClientRect();
    tip.style.left = `${Math.max(8, Math.min(at.left - box.left, box.width - tip.offsetWidth - 8))}px`;
    tip.style.top = `${at.bottom - box.top + 4}px`;
  }
  root.addEventListener('mouseover', event => {
    const mark = event.target.closest('[data-term]');
    if (mark) show(mark);
    else if (!event.target.closest('.tip')) hide();
  });
  root.addEventListener('focusin', event => {
    if (event.target.dataset.term) show(event.target);
    else hide();
  });
  root.addEventListener('click', event => {
    const cell = event.target.closest('.board .c'),
      mark = event.target.closest('[data-term]');
    if (cell) pick(cell);
    else if (mark) show(mark);
  });
  $('.messages').ontoggle = showMessages;
  $('.back').onclick = () => move(false);
  $('.next').onclick = () => move(true);
  slider.addEventListener('input', () => go(+slider.value));
  $('.board').addEventListener('scroll', fade);
  new ResizeObserver(() => {
    fit();
    fade();
    cursor();
    if (chosen != null) drawLife($('.life'));
    showMessages();
  }).observe($('.board'));
  addEventListener('hashchange', () => {
    if (!follow()) return;
    all();
    root.scrollIntoView({ block: 'nearest' });
    reveal();
  });

  // A report tells below what happened when: its times lead to those moments.
  addEventListener('DOMContentLoaded', () => {
    for (const run of runs) {
      const section = [...document.querySelectorAll('section[id]')].find(
        of => of.id.replace(/-\d+$/, '') === run.label,
      );
      for (const line of section ? section.querySelectorAll('.account li') : []) {
        const [, time, text] = line.textContent.match(/^(\d+\.\d{3})s (.*)/s) || [];
        if (!time) continue;
        const link = make('a', '', `${time}s`);
        // It is cut to milliseconds.
        link.href = `#${inAddress(run)}/${time}999s`;
        line.replaceChildren(link, ` ${text}`);
      }
    }
  });

  // Other runs in place of these, at a moment in microseconds; without one, at that of the address.
  root.play = (tabs, at) => {
    const label = runs[tab]?.label;
    stopWalking();
    take(tabs);
    tab = Math.max(
      0,
      runs.findIndex(run => run.label === label),
    );
    if (at != null) frame = runs[tab].frameAt(at);
    else if (!follow()) frame = runs[tab].stops[runs[tab].opens].frame;
    $('.life').key = null;
    all();
    address();
  };

  root.go = at => go(runs[tab].frameAt(at));

  take(data.tabs);
  if (!follow()) frame = runs[tab].stops[runs[tab].opens].frame;
  all();
  addEventListener('DOMContentLoaded', reveal);
})();
