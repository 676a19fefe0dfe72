// The live page of `faultline serve` (page.rs). A target is one machine, or the two ends of a link.
(() => {
  'use strict';
  const POLL_MS = 500;
  const $ = selector => document.querySelector(selector);
  const make = (name, className, textContent) => Object.assign(document.createElement(name), { className, textContent });
  const title = name => name.replace('-', ' ').replace(/^./, first => first.toUpperCase());
  const titleOf = target => (target[1] ? `The connection between ${target.map(title).join(' and ')}` : title(target[0]));
  let cluster,
    selected = ['broker-1'],
    offered;
  // Each one updates a button of the map. The buttons stay, so that a click or the focus is never lost.
  const painters = [];

  const processOf = name => cluster.nodes.find(node => node.name === name).process;
  const has = (links, target) => links.some(link => target.every(end => link.includes(end)));
  function networkOf(target) {
    const { isolated, slow, cuts, impaired } = cluster.network,
      is = (nodes, links) => target.some(end => nodes.includes(end)) || (target[1] && has(links, target));
    return is(isolated, cuts) ? 'cut' : is(slow, impaired) ? 'slow' : '';
  }

  function actions(target) {
    const { cuts, impaired } = cluster.network,
      isHit = has([...cuts, ...impaired], target);
    if (target[1]) return isHit ? { resume: 'Repair it' } : { isolate: 'Cut it', slow: 'Slow it down' };
    const process = processOf(target[0]),
      stops = { crash: 'Kill the process', 'power-loss': 'Cut the power' };
    if (process === 'down') return { start: 'Start it again' };
    if (process === 'no power') return { start: 'Switch it on again' };
    if (process === 'paused') return { resume: 'Let it continue', ...stops };
    if (process === 'stopping') return stops;
    const repair = isHit || networkOf(target) ? { resume: 'Repair its network' } : {};
    return { ...repair, ...stops, stop: 'Shut it down', pause: 'Pause it', isolate: 'Cut it off', slow: 'Slow its network' };
  }

  async function click(verb) {
    const body = JSON.stringify({ verb, machines: selected });
    const response = await fetch('click', { method: 'POST', headers: { 'Content-Type': 'application/json' }, body });
    $('.act p').textContent = await response.text();
  }

  function drawMap() {
    const picture = $('.map svg');
    const row = (role, y) =>
      cluster.nodes.filter(node => node.name.startsWith(role)).map(({ name }, i, all) => ({ name, x: ((i + 0.5) / all.length) * 100, y }));
    const brokers = row('broker', 50),
      clients = { name: 'clients', x: 50, y: 10 };
    $('.map').style.setProperty('--brokers', brokers.length);
    const button = (target, x, y, paint) => {
      const e = $('.map').appendChild(make('button', '', ''));
      e.dataset.target = target.join(' ');
      Object.assign(e.style, { left: `${x}%`, top: `${y}%` });
      e.onclick = () => {
        selected = target;
        show();
      };
      painters.push(() => {
        e.setAttribute('aria-pressed', target.join() === selected.join());
        paint(e, networkOf(target));
      });
      return e;
    };
    const link = (one, other, down = 0) => {
      const line = picture.appendChild(document.createElementNS(picture.namespaceURI, 'path')),
        [x, y] = [(one.x + other.x) / 2, (one.y + other.y) / 2],
        target = [one.name, other.name];
      line.setAttribute('d', `M${one.x} ${one.y}Q${x} ${y + 2 * down} ${other.x} ${other.y}`);
      button(target, x, y + down, (e, network) => {
        line.setAttribute('class', network);
        e.className = `link ${network}`;
        e.textContent = { cut: '✂', slow: '…' }[network] ?? '↔';
        e.setAttribute('aria-label', `${titleOf(target)} ${network}`);
      });
    };
    brokers.forEach((one, i) => {
      link(clients, one);
      brokers.slice(i + 1).forEach((other, apart) => link(one, other, apart && 14 + 6 * apart));
    });
    Object.assign(button([clients.name], clients.x, clients.y, () => {}), { className: 'machine', textContent: 'Your clients', disabled: true }).style.opacity = 1;
    for (const { name, x, y } of [...brokers, ...row('controller', 88)]) {
      const note = make('small', '', '');
      button([name], x, y, (e, network) => {
        const process = processOf(name),
          leads = cluster.partitions.filter(({ leader }) => `broker-${leader}` === name).length;
        e.className = `machine ${process !== 'running' ? 'down' : network ? 'hit' : leads ? 'leads' : ''}`;
        note.textContent = process !== 'running' ? process : network.replace('cut', 'cut off') || (leads ? 'leader' : process);
      }).append(title(name), note);
    }
  }

  // A cell is its text, or its text and whether it is bad.
  function fill(table, rows, empty) {
    const cell = ([text, isBad]) => make('td', isBad ? 'bad' : '', text);
    table.replaceChildren();
    for (const row of rows) table.insertRow().append(...row.map(one => cell([one].flat())));
    if (!rows.length) table.insertRow().append(Object.assign(cell([empty]), { colSpan: 9 }));
  }

  function show() {
    if (!painters.length) {
      $('#addresses').textContent = cluster.addresses;
      drawMap();
    }
    painters.forEach(paint => paint());
    const sum = key => cluster.partitions.reduce((all, partition) => all + partition[key], 0);
    $('.headline').textContent = `${sum('acknowledged')} acknowledged, ${sum('lost') || 'none'} lost`;
    $('.headline').classList.toggle('bad', sum('lost') > 0);
    const list = ids => ids.join(', ') || '–';
    const rows = cluster.partitions.map(p => [
      p.name,
      [p.leader ?? 'none', p.leader == null],
      p.leader_epoch,
      list(p.replicas),
      [list(p.isr), p.isr.length < p.replicas.length],
      list(p.elr),
      p.high_watermark,
      p.acknowledged,
      [p.lost, p.lost > 0],
    ]);
    fill($('#partitions'), rows, 'There is no topic yet.');
    $('.act h2').textContent = titleOf(selected);
    const offer = Object.entries(actions(selected)),
      hasFocus = $('.act').contains(document.activeElement);
    if (offer.join() === offered) return;
    offered = offer.join();
    const button = ([verb, text]) =>
      Object.assign(make('button', ['start', 'resume'].includes(verb) ? 'end' : '', text), { value: verb, onclick: () => click(verb) });
    $('.act div').replaceChildren(...offer.map(button));
    if (hasFocus) $('.act button').focus();
  }

  function showGroups(groups) {
    const ends = new Map(cluster?.partitions.map(partition => [partition.name, partition.high_watermark]));
    const rows = groups.map(([group, partition, offset]) => [group, partition, offset, Math.max(0, (ends.get(partition) ?? 0) - offset)]);
    fill($('#groups'), rows, 'No group has committed an offset.');
  }

  async function poll(path, use) {
    const data = await fetch(path).then(response => response.json()).catch(() => null);
    if (data) use(data);
    else Object.assign($('.headline'), { className: 'headline bad', textContent: 'The server does not respond.' });
    setTimeout(poll, POLL_MS, path, use);
  }
  poll('cluster', data => {
    cluster = data;
    show();
  });
  poll('groups', showGroups);
})();
