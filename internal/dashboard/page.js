// Keys and names may contain any bytes, so all data enters the page as text nodes.
const POLL_MS = 2000, TIMEOUT_MS = 3000, MAX_RETRY_MS = 8000, MAX_OPEN = 8, MAX_KEYS = 50, POINTS = 180;
const SYMBOLS = { ok: '●', info: '●', warn: '▲', bad: '■' };
const UNKNOWN_HOLDER = 'The holder of this detached lock is unknown, but its work may still be running.';
const PAUSES_AFTER_REFORM = 'Paused jobs start again, unless the witness has saved the pause. Without a witness, a voter or standby that has kept running must know of it.';
const OTHER_GROUP = 'A process with a different Group may keep running if it belongs to another service. If it is this service under another name, stop it first.';
const LOGIN_FAILED = 'The username or password is wrong, or the login was cancelled.';
const NO_MATCH = 'No key in use begins with this text. Search matches the exact beginning of a key, and is case-sensitive.';

let view; // the last overview
let received; // when it arrived, by the browser's clock
let failure; // set while requests fail
let browsing = false; // list all keys in use, not only those with waiters
let found; // the last answer to a search
const opened = new Map(); // the details of open rows, by key ID
let allJobs; // the last full list of jobs, while the page shows more than the overview has
let openJob; // the ID of the open row of a job
const expanded = new Set(); // the lists that show all their items
let updateDialog; // brings the open dialog up to date after a poll

const $ = id => document.getElementById(id);
const present = children => children.flat(9).filter(Boolean);

function el(tag, props, ...children) {
  const node = /^svg|^poly/.test(tag)
    ? document.createElementNS('http://www.w3.org/2000/svg', tag) : document.createElement(tag);
  for (const [name, value] of Object.entries(props)) {
    if (/^on|^key$/.test(name)) node[name] = value;
    else node.setAttribute(name, value);
  }
  node.append(...present(children));
  return node;
}

// patch gives parent these children. It reuses nodes, so focus and selection survive an update.
function patch(parent, ...children) {
  const unused = [...parent.childNodes];
  const nodes = present(children).map(child => {
    const next = child.nodeName ? child : new Text(child);
    const i = unused.findIndex(old => old.nodeName === next.nodeName && old.key === next.key);
    if (i < 0) return next;
    const [old] = unused.splice(i, 1);
    if (old.attributes) {
      for (const { name } of [...old.attributes]) if (!next.hasAttribute(name)) old.removeAttribute(name);
      for (const { name, value } of next.attributes) old.setAttribute(name, value);
      old.onclick = next.onclick;
      patch(old, ...next.childNodes);
    } else if (old.textContent !== next.textContent) old.textContent = next.textContent;
    return old;
  });
  for (const old of unused) old.remove();
  nodes.forEach((node, i) => {
    // A node that moves loses the focus, so its siblings move instead.
    while (node.contains(document.activeElement) && parent.childNodes[i] !== node) parent.childNodes[i].remove();
    if (parent.childNodes[i] !== node) parent.insertBefore(node, parent.childNodes[i] ?? null);
  });
}

const number = n => n.toLocaleString('en', { maximumFractionDigits: n < 10 ? 1 : 0 });
const count = (n, noun) => `${number(n)} ${noun}${n === 1 ? '' : 's'}`;
const join = names => new Intl.ListFormat('en').format(names);
const hex = c => c.codePointAt(0).toString(16).padStart(2, 0);
const printable = (text, base64) => base64
  ? atob(base64).replace(/[^!-~]|\\/g, c => `\\x${hex(c)}`)
  : text.replace(/[\p{Cc}\p{Cf}\p{DI}]|[^\S\x20]|^\x20|\x20(?=\x20|$)/gu, c => c === '\n' ? '\\n' : `\\u{${hex(c)}}`);
const keyName = k => printable(k.key.replaceAll('\\', '\\\\'), k.key_base64);
const keyID = k => `${k.key_base64} ${k.key}`;
const keyParam = (name, k) => k.key_base64 ? { [`${name}_base64`]: k.key_base64 } : { [name]: k.key };
const holderName = h => h.member || h.process;
const small = (...text) => el('small', {}, text);
const shorten = text => text.replace(/^(.{24}).{2,}(.{24})$/su, '$1…$2');
const breakable = text => text.split(/(?<=\/)/).map((part, i) => [i && el('wbr', {}), part]);
const code = text => text && el('code', {}, breakable(text));
// A name that does not fit loses its beginning, because pods differ at the end.
const member = text => el('span', { class: 'name', title: text }, el('bdi', {}, text));
const heldBy = h => [member(holderName(h) ?? 'unknown'), h.detached && [' ', small('(detached)')]];
// Whitespace is significant in a key, but in a sentence or an error it only separates words.
const readable = text => printable(text.replace(/\s+/g, ' ').trim());
// A line does not end at a hyphen inside a name.
const prose = text => readable(text).split(' ').map((word, i) => [i && ' ', word.includes('-') ? el('span', { class: 'word' }, word) : word]);
const symbol = level => el('i', { class: level, 'aria-hidden': true }, SYMBOLS[level]);
const state = (level, text) => el('span', { class: `tone ${level}` }, symbol(level), ' ', text);
const mark = level => el('i', { class: level, role: 'img', 'aria-label': level }, SYMBOLS[level]);
const button = (kind, text, onclick) => el('button', { type: 'button', class: kind, onclick }, text);
const foot = (...children) => el('div', { class: 'foot' }, children);
const field = (name, ...value) => [el('dt', {}, name), el('dd', {}, value)];
const fact = (name, value, note, more) => field(name, el('b', {}, value), ' ', small(note), more);
const empty = text => el('p', { class: 'empty' }, text);

// label returns the shortened name of k. If that would also fit another key in list, it only omits
// what those keys have in common.
function label(k, list) {
  const name = keyName(k), short = shorten(name), own = [...name];
  const twins = short === name ? [] : list.map(keyName).filter(other => other !== name && shorten(other) === short).map(other => [...other]);
  if (!twins.length) return short;
  const common = (at, most) => {
    let n = 0;
    while (n < most && twins.every(twin => twin.at(at(n)) === own.at(at(n)))) n++;
    return n;
  };
  const shortest = Math.min(own.length, ...twins.map(twin => twin.length));
  const head = common(n => n, shortest), tail = own.length - common(n => -1 - n, shortest - head);
  const part = (from, to) => own.slice(from, to).join('');
  return part(0, head).replace(/^(.{16}).{2,}(.{8})$/su, '$1…$2') + part(head, tail) + part(tail).replace(/^(.{8}).{2,}(.{16})$/su, '$1…$2');
}

// Times use the clock and the time zone of the serving process, as the findings do.
const zone = () => view.at.match(/[+-]\d\d:\d\d$/)?.[0] ?? '';
const seconds = time => Math.max(0, new Date(view.at) - new Date(time)) / 1000;

const local = ms => new Date(ms - new Date(`1970-01-01T00:00${zone() || 'Z'}`)).toUTCString().split(' ').slice(1, 5);

// clock works like diagnose.Clock. length is 5 for a time without seconds.
function clock(time, length = 8) {
  const at = +new Date(view.at), ms = +new Date(time);
  const [day, month, year, hour] = local(ms > at ? ms + 999 : ms), today = local(failure ? at + Date.now() - received : at);
  const date = year !== today[2] ? [+day, month, year] : day !== today[0] || month !== today[1] ? [+day, month] : [];
  return [...date, hour.slice(0, length)].join(' ');
}

const age = time => duration(seconds(time) - seconds(view.stale ?? view.at));
const heldFor = h => `${h.since_unknown ? 'at least ' : ''}${age(h.since)}`;

// duration works like diagnose.Age, so it rounds up.
function duration(time) {
  if (time < 1) return '< 1 s';
  const s = Math.ceil(time), min = Math.ceil(s / 60), h = Math.ceil(min / 60);
  const part = (n, unit) => n >= 1 && `${Math.floor(n)} ${unit}`;
  return present(s < 3600 ? [part(s / 60, 'min'), part(s % 60, 's')]
    : min < 2880 ? [part(min / 60, 'h'), part(min % 60, 'min')] : [part(h / 24, 'days'), part(h % 24, 'h')]).join(' ');
}

// The items of a list that can receive the focus.
const LIST_ITEMS = '.row button, :is(li, tr)[tabindex]';

// fold returns the items to show, and a button that shows or hides the rest. unloaded counts the
// items that the page only requests once the list is expanded.
function fold(noun, items, keep, unloaded = 0) {
  const first = items.filter(keep);
  const isExpanded = expanded.has(noun);
  const rest = items.length - first.length + unloaded;
  const toggle = ({ currentTarget: control }) => {
    const section = control.closest('section');
    const before = new Set(section.querySelectorAll(LIST_ITEMS));
    if (!expanded.delete(noun)) expanded.add(noun);
    render();
    // The button moves with the end of the list, so it may now be far from what the user was reading.
    if (isExpanded) control.scrollIntoView({ block: 'nearest' });
    else [...section.querySelectorAll(LIST_ITEMS)].find(item => !before.has(item))?.focus();
    if (unloaded) poll();
  };
  const text = isExpanded ? `Show fewer ${noun}s` : `Show ${count(rest, `more ${noun}`)}`;
  return [isExpanded ? items : first, rest && button('link', text, toggle)];
}

const align = name => /Waiting|Gave up|Timed out|Refused|wait|Latest|Log/.test(name) ? 'number' : '';
const table = (caption, columns, bodies) => el('table', {}, el('caption', {}, caption),
  el('thead', {}, el('tr', {}, columns.map(name => el('th', { scope: 'col', class: align(name) }, name)))), bodies);

const lastKnown = time => `Last known state as of ${clock(time)}.`;
const knowsLocks = () => view.proven || !!view.stale;

// ancestors returns node and the elements around it, innermost first.
const ancestors = node => node ? [node, ...ancestors(node.parentElement)] : [];

// keepFocus moves the focus to the nearest row or heading if the first of path has vanished.
// Otherwise a keyboard user would have to start again from the top of the page.
function keepFocus(path) {
  if (!path.length || path[0].checkVisibility() || document.activeElement !== document.body) return;
  const areas = [...path.filter(node => node.matches('tbody, section') && node.checkVisibility()), $('verdict')];
  areas.map(area => area.querySelector('h2, button')).find(Boolean).focus({ preventScroll: true });
}

function render() {
  const focused = ancestors(document.activeElement);
  draw();
  keepFocus(focused);
}

function draw() {
  const since = view ? ` since ${clock(view.at)}` : '';
  const { level, text } = failure
    ? { level: 'warn', text: isRefusal(failure) ? `Not logged in, so no updates${since}` : `No answer${since}, retrying` } : view.verdict;
  document.title = `${SYMBOLS[level]} ${view?.group ?? 'locks'} · ${text}`;
  document.body.className = present([view && 'loaded', failure && 'offline', !view?.proven && 'stale']).join(' ');
  $('verdict').className = `card ${failure ? '' : level}`;
  patch($('headline'), symbol(level), el('span', {}, text));
  patch($('answered'), failure ? explain(failure) : [el('time', {}, clock(view.at)), ' ', prose(`UTC${zone()}, answered by ${view.from}`)]);
  patch($('findings'), isRefusal(failure) ? offer(false) : view && findings());
  if (!view) return;
  patch($('group'), view.group);
  patch($('keys-title'), searching() ? 'Keys in use' : 'Waiting');
  patch($('key-list'), keys());
  patch($('call-list'), view.calls ? calls() : empty('unknown'));
  $('jobs').hidden = knowsLocks() && !view.jobs?.length;
  patch($('job-list'), knowsLocks() ? view.jobs && jobs() : empty('unknown'));
  patch($('facts'), facts());
  patch($('graphs'), graphs());
  patch($('event-list'), events());
  patch($('member-list'), members());
}

const isRefusal = error => [401, 403].includes(error?.cause?.status);

// A proxy responds with 502 or 504 if the process has not answered.
const isFromProxy = error => [502, 504].includes(error.cause.status);

// explain describes a failed request.
function explain(error) {
  const isGone = error.cause ? isFromProxy(error) : error.name !== 'SyntaxError';
  return isGone ? `${view?.from ?? 'The process'} is not responding. If it has stopped, open the dashboard of another process.` : error.message;
}

function findings() {
  if (!view.findings.length) return small(failure ? `Last answer: ${view.verdict.text}` : view.proven && 'Nothing needs your attention.');
  // Several stuck keys must not hide a missing voter.
  const all = view.findings, kinds = all.filter((f, i) => f.id !== all[i - 1]?.id);
  const first = [...new Set([...kinds, ...all])].slice(0, 3);
  const [shown, more] = fold('finding', all, f => first.includes(f));
  // The key keeps a focused button from being reused for another grant.
  return [el('ul', {}, shown.map(f => el('li', { key: `${f.id} ${f.fence} ${f.key}`, tabindex: -1 }, mark(f.level), el('div', {},
    el('p', {}, prose(f.text.replace(`${view.verdict.text} `, ''))), f.help && small(prose(f.help)), remedy(f))))), more];
}

// remedy offers the action that a finding recommends.
function remedy({ id, key, fence }) {
  const k = view.waiting.find(k => k.key === key && k.holders[0]?.fence === fence);
  const confirm = view.gone?.[0] === 'unknown-holders' ? id === 'missing-page' && askGiveUp : id === 'gone' && askReform;
  return confirm ? offer(view.can_reform, button('action bad', 'Reform…', confirm))
    : k && fence && offer(view.can_operate, button('action bad', 'Force-unlock…', () => askForce(k, k.holders[0])));
}

// offer returns the buttons of an operator, or else the way to get them.
const offer = (allowed, ...buttons) => el('div', { class: 'offer' }, allowed ? buttons
  : view?.no_operator ? small('This page is read-only, because Config.Operator is not set.') : button('action info', 'Log in…', askLogin));

function facts() {
  const { leader, voters, witness: w, now } = view, spare = voters.answering - voters.needed;
  const lease = () => [w.lease_left_s, w.lease_s].filter(Boolean).map(s => `${Math.ceil(s)} s`).join(' of ');
  const unused = () => view.proven || w.last_success ? 'not in use' : 'unknown';
  // A single voter is only normal if the findings have no objection, as on a laptop.
  const isFragile = voters.all > 1 || view.findings.some(f => f.id === 'voters' && f.level === 'warn');
  const margin = spare > 0 ? state('ok', `tolerates ${count(spare, 'failure')}`)
    : spare < 0 ? state('bad', 'no majority') : state(isFragile ? 'warn' : 'info', 'tolerates no failure');
  return [
    fact('Leader', leader ? member(leader.name) : 'unknown', leader?.since && `since ${clock(leader.since, 5)}`),
    voters.all ? fact('Voters', `${voters.answering} of ${Math.max(voters.all, voters.wanted ?? 0)}`, `quorum ${voters.needed}`, el('p', {}, margin)) : fact('Voters', 'unknown'),
    w && fact('Witness', w.in_use ? `lease ${w.lease_left_s ? lease() : 'expired'}` : unused(), count(w.takeovers, 'takeover').replace(' ', '\u00a0'),
      el('p', {}, state(w.error ? 'warn' : w.in_use ? 'ok' : 'info',
        `${w.error ? 'failing, ' : ''}${w.last_success ? `last success ${duration(seconds(w.last_success))} ago` : 'no success yet'}`))),
    knowsLocks()
      ? fact('Held', count(now.holders, 'lock'), view.proven ? count(now.sessions, 'session') : `at ${clock(view.stale)}`) : fact('Held', 'unknown'),
  ];
}

function graphs() {
  const { step_s: step, grants, waiters, gave_up: gaveUp } = view.history;
  const steps = 60 / step;
  const perMinute = gaveUp.map((_, i) => gaveUp.slice(0, Math.max(i + 1, steps)).slice(-steps).reduce((a, b) => a + b));
  return [
    graph('Grants per second', 'ok', grants.map(n => n / step)),
    graph('Requests waiting', 'info', waiters, view.now.waiters),
    graph('Gave up per minute', perMinute.at(-1) && view.verdict.level !== 'ok' ? 'warn' : '', perMinute),
  ];
}

function graph(title, level, values, current = values.at(-1)) {
  const peak = Math.max(current ?? 0, ...values), span = values.length * view.history.step_s;
  const points = values.map((v, i) => `${i * POINTS / (values.length - 1 || 1)},${84 - 72 * v / (peak || 1)}`).join(' ');
  return el('section', { class: `card ${level}` }, el('h2', {}, title),
    small(span && duration(span)),
    el('b', {}, view.proven && current >= 0 ? number(current) : '–'),
    small(span ? peak && `peak ${number(peak)}` : 'no history yet'),
    el('svg', { viewBox: `0 0 ${POINTS} 100`, preserveAspectRatio: 'none', 'aria-hidden': true },
      values.length > 1 && el('polygon', { points: `0,100 ${points} ${POINTS},100` }), el('polyline', { points })));
}

const KEY_COLUMNS = ['Key', 'Held by', 'For', 'Waiting', 'Gave up on holder', 'First in queue'];
const searching = () => browsing || $('search').value !== '';

function keys() {
  const search = searching(), text = $('search').value, answer = found?.text === text ? found : null;
  // While a search has no answer, the rows of an earlier one only stay if they match.
  const list = [...!search ? view.waiting : answer?.keys ?? found?.keys.filter(k => k.key.startsWith(text)) ?? []];
  // An open row stays when its last waiter leaves.
  for (const [id, detail] of opened) if (!list.some(k => keyID(k) === id)) list.push(detail.key);
  const [shown, more] = fold('key', list, (k, i) => search || i < 5 || opened.has(keyID(k)));
  const none = search && !answer ? failure ? explain(failure) : 'Searching…'
    : search ? answer.error ?? (answer.partial ? 'This process knows of no such key.' : text ? NO_MATCH : 'No keys are in use.')
    : view.proven ? 'No requests are waiting for a lock.' : 'Only a leader knows which requests are waiting.';
  const note = present(search ? [
    shown.length && (failure ? explain(failure) : answer?.error), found?.stale && lastKnown(found.stale),
    answer?.partial && 'This process only remembers keys that had waiters. Ask a voter or standby for the rest.',
    answer?.next && `The list stops at ${count(answer.keys.length, 'key')}. Type more of the key's beginning.`,
  ] : [
    view.stale && lastKnown(view.stale), view.waiting_partial && 'Too many waiters: some keys may be missing.',
    view.waiting.length >= MAX_KEYS && `The list stops at ${MAX_KEYS} keys. Search to find others.`,
  ]).join(' ');
  const switchList = () => {
    browse(!search);
    $('keys-title').focus();
  };
  return [
    shown.length ? table('Keys, holders and waiters', KEY_COLUMNS, shown.map(keyRow)) : empty(none),
    foot(more, note && small(note), button('link', search ? 'Back to waiting keys' : 'List all keys in use', switchList)),
  ];
}

const cooldownLeft = k => `cooldown, ${duration(k.cooldown_left_s)} left`;

// open opens the row of k. An answer lists a limited number of holders, so the row has pages.
// cursors has the last fence of each page before the one shown, and wanted is its next value.
const open = k => opened.set(keyID(k), { key: k, cursors: [], wanted: [] });

function keyRow(k, _, list) {
  const id = keyID(k), detail = opened.get(id), [first] = k.holders;
  const others = k.holders.length - 1 + (k.more_holders ?? 0);
  const cells = [
    first ? [heldBy(first), others && small(` +${number(others)}`), el('p', {}, small(code(first.where)))]
      : k.cooldown_left_s ? state('info', cooldownLeft(k)) : small('nobody'),
    first && heldFor(first),
    k.unserved ? state('warn', number(k.waiters)) : number(k.waiters),
    k.stuck && !k.unserved ? state('warn', number(k.gave_up)) : small(number(k.gave_up)),
    k.next.length && small(member(k.next[0])),
  ];
  return row(k, label(k, list), KEY_COLUMNS, cells, k.stuck, detail && keyDetail(detail), () => {
    if (!opened.delete(id)) open(k);
    if (opened.size > MAX_OPEN) opened.delete([...opened.keys()][0]);
  });
}

// row returns the row of a key or job, and its detail if it is open. A click calls toggle.
function row(k, name, columns, cells, warn, detail, toggle) {
  const onclick = event => {
    if (!event.target.closest('button') && String(getSelection())) return;
    toggle();
    render();
    poll();
  };
  return el('tbody', { key: keyID(k) },
    el('tr', { class: `row ${warn ? 'warn' : ''}`, onclick },
      el('th', { scope: 'row' }, el('button', { 'aria-expanded': !!detail, title: keyName(k) }, breakable(name))),
      columns.slice(1).map((column, i) => el('td', { class: align(column), 'data-label': column }, cells[i]))),
    detail && el('tr', { class: 'detail' }, el('td', { colspan: columns.length }, detail)));
}

function keyDetail({ key: k, canForce, error, cursors, later }) {
  const { holders, more_holders: more } = later ?? k;
  const holder = h => el('li', { class: 'holder', key: h.fence }, el('div', {},
    el('p', {}, el('b', {}, heldBy(h)), ' ', small(h.since_unknown ? 'since an unknown time' : `since ${clock(h.since)}`, h.weight && `, ${count(h.weight, 'unit')}`), ' ',
      h.revoked && state('warn', 'revoked, not yet acknowledged')),
    !holderName(h) && el('p', {}, small(UNKNOWN_HOLDER)),
    el('dl', {}, field('Fence', code(`${h.fence}`)),
      h.expires_in_s && field('Expires', `in ${duration(h.expires_in_s)}`),
      h.cooldown_s && field('Cooldown', duration(h.cooldown_s)),
      field('Where', code(h.where) || small(h.restored ? 'unknown' : 'Pass distlock.Caller() to Lock to see the line of code.')),
      h.value && field('Value', code(printable(h.value, h.value_base64))))),
    canForce && button('action bad', 'Force-unlock…', () => askForce(k, h)));
  const turn = (text, to) => Object.assign(button('link', text, event => {
    opened.get(keyID(k)).wanted = to;
    event.currentTarget.closest('.detail').querySelector('h3').focus();
    poll();
  }), { key: text });
  return [
    el('p', {}, code(keyName(k)), small(' · ', k.limit ? `semaphore, limit ${number(k.limit)}` : k.mode,
      k.cooldown_left_s && ` · ${cooldownLeft(k)}`, error && ` · ${error}`)),
    holders.length && [canForce === false && offer(false), el('h3', { tabindex: -1 }, 'Holders', later && ', continued', more && ` (${number(more)} more follow)`),
      el('ul', {}, holders.map(holder))],
    (later || more) && el('div', { class: 'offer', key: 'pages' },
      later && turn('Previous holders', cursors.slice(0, -1)), more && turn('Next holders', [...cursors, holders.at(-1).fence])),
    k.queue && [el('h3', {}, 'Waiters in queue order', k.waiters > k.queue.length && ` (the first ${k.queue.length})`),
      el('ol', {}, k.queue.map(w => el('li', {}, prose(w.member), small(' · ', age(w.since)))))],
  ];
}

function calls() {
  const { all, failed, cluster, queue } = view.calls, columns = ['Worst keys of the last hour', 'Timed out', 'Refused', 'Longest wait', 'Latest'];
  const [shown, more] = fold('busy key', view.worst_keys ?? [], (k, i) => i < 3);
  const ms = n => n < 1000 ? `${number(n)} ms` : `${number(n / 1000)} s`;
  const time = (name, t) => all && !t.unknown
    ? fact(`Median in the ${name}`, ms(t.median_ms), el('span', { class: 'word' }, `p99 ${ms(t.p99_ms)}`))
    : fact(`Median in the ${name}`, '–');
  const line = k => {
    const cells = [number(k.gave_up + (k.interrupted ?? 0)), number(k.refused), ms(k.longest_wait_ms), clock(k.last)];
    return el('tr', { key: keyID(k), tabindex: -1 },
      el('th', { scope: 'row' }, el('b', { title: keyName(k) }, breakable(label(k, shown))), ' ', k.election && el('span', { class: 'role' }, 'possible election')),
      columns.slice(1).map((name, i) => el('td', { class: align(name), 'data-label': name }, cells[i])));
  };
  return [el('dl', {}, fact('Failed in the last minute', number(failed), `of ${number(all)}`), time('cluster', cluster), time('queue', queue)),
    shown.length && table(columns[0], columns, el('tbody', {}, shown.map(line))), foot(more)];
}

const JOB_COLUMNS = ['Job', 'Runs on', 'Last run', 'Last success', 'Next tick'];
// The results are in the past tense, so that they stay true for as long as the dialog is open.
const JOB_RESULTS = {
  pause: 'The job has been paused.',
  resume: 'The job has been resumed.',
  trigger: 'The job has been triggered.',
};

function jobs() {
  const listed = new Set(view.jobs.map(keyID)), rest = allJobs?.jobs?.filter(j => !listed.has(keyID(j))) ?? [];
  const unloaded = Math.max(0, (view.more_jobs ?? 0) - rest.length);
  const [shown, more] = fold('job', [...view.jobs, ...rest], (j, i) => i < 8 || keyID(j) === openJob, unloaded);
  const note = present([view.stale && lastKnown(view.stale),
    allJobs && unloaded && expanded.has('job') && `The list lacks ${count(unloaded, 'job')}.`, allJobs?.error]).join(' ');
  return [table('Cluster jobs', JOB_COLUMNS, shown.map(jobRow)), foot(more, note && small(note))];
}

// lastResult says what has become of the last run, in the words of diagnose.Job.Result.
function lastResult(j) {
  if (!j.last.error) return state('ok', 'ok');
  if (j.failures && !j.failed_over) return state('bad', 'failed');
  if (!j.last.process) return state('warn', 'missed');
  return state('info', j.kind === 'cron' ? 'cancelled' : 'recovered');
}

function nextRun(j) {
  const left = time => (new Date(time) - new Date(view.at)) / 1000;
  if (j.triggered && !j.paused) return 'triggered';
  if (j.retry) return left(j.retry) > 0 ? `retry in ${duration(left(j.retry))}` : 'retry due';
  if (j.never_due) return state('warn', 'never');
  if (!j.next) return small(j.manual ? 'by hand' : '–');
  return left(j.next) > 0 ? `in ${duration(left(j.next))}` : j.missed ? state('warn', 'overdue') : 'due';
}

function jobRow(j, _, list) {
  const id = keyID(j), { last, running } = j, ago = time => `${duration(seconds(time))} ago`;
  const others = running.length - 1 + (j.more_running ?? 0);
  const cells = [
    [running.length && [member(running[0]), others && small(` +${number(others)}`), ' '],
      j.paused ? state('info', 'paused') : j.unattended ? state('warn', 'no process') : !running.length && small('idle')],
    last ? [lastResult(j), ' ', small(ago(last.ended))] : small('–'),
    j.last_ok ? ago(j.last_ok) : small(last && j.kind === 'cron' ? 'never' : '–'),
    nextRun(j),
  ];
  return row(j, label(j, list), JOB_COLUMNS, cells, j.problem, id === openJob && jobDetail(j), () => { openJob = id === openJob ? null : id; });
}

function jobDetail(j) {
  const { last } = j, cron = j.kind === 'cron';
  const action = (verb, endpoint, text) => button('action info', `${verb}…`, () => askJob(j, verb, endpoint, text));
  return [
    el('p', {}, code(keyName(j)), small(' · ', j.shards ? `${j.runs ?? 0} of ${count(j.shards, 'shard')} running` : j.kind)),
    el('dl', {}, j.running.length && field('Runs on', prose(`${j.running.join(', ')}${j.more_running ? ', …' : ''} since ${clock(j.since)}`)),
      last?.process && field('Last run', prose(`${clock(last.started)} on ${last.process}, for ${duration((new Date(last.ended) - new Date(last.started)) / 1000)}`)),
      last?.error && field('Error', code(readable(last.error))),
      j.retry && field('Retry', clock(j.retry)), j.next && field('Next tick', clock(j.next))),
    view.asked && offer(view.can_operate, j.paused ? action('Resume', 'resume', 'The job can run again. Ticks that were due while it was paused are skipped.') : [
      cron && !j.unattended && action('Run', 'trigger', 'The job runs once, on one process, and never overlaps another run.'),
      action('Pause', 'pause', `The job is cancelled${j.triggered ? ', and so is its queued run' : ''}. No process will start it until you resume it. ${view.pause_lasts ?? ''}`)]),
  ];
}

function events() {
  const [shown, more] = fold('event', view.events, (e, i) => i < 10);
  const item = e => el('li', { key: e.at, tabindex: -1 }, el('time', { title: e.at }, clock(e.at, 5)), mark(e.level), el('p', {}, prose(e.text)));
  return [shown.length ? el('ol', {}, shown.map(item)) : empty('No events yet.'), foot(more)];
}

function members() {
  const [shown, more] = fold('client', view.members, (m, i) => m.role !== 'client' || i < (m.state === 'alive' ? 5 : 10));
  const { all, alive } = view.clients, listed = view.members.filter(m => m.role === 'client').length;
  const line = m => {
    const leads = m.name === view.leader?.name, up = m.state === 'alive';
    return el('tr', { key: m.name, tabindex: -1 },
      el('th', { scope: 'row' }, el('b', {}, member(m.name)), ' ', el('span', { class: `role ${leads ? 'info' : ''}` }, leads ? 'leader' : m.role)),
      el('td', {}, state({ alive: 'ok', failed: 'bad', left: 'info' }[m.state] ?? 'warn', m.state), !up && m.since && small(` since ${clock(m.since)}`)),
      el('td', {}, small(code(m.addr), m.zone && [' · ', prose(m.zone)])),
      el('td', { class: 'number' }, view.proven && !leads && m.role !== 'client' && m.behind !== null && small(`${number(m.behind)} behind`)));
  };
  return [table('Cluster processes', ['Name', 'State', view.members.some(m => m.zone) ? 'Address · zone' : 'Address', 'Log'], el('tbody', {}, shown.map(line))),
    foot(all && small(alive < all && `${number(alive)} of `, `${count(all, 'client')} alive`, listed < all && `. The list stops at ${listed}.`), more)];
}

function askJob(j, verb, endpoint, text) {
  const action = {
    endpoint,
    params: keyParam('key', j),
    done: JOB_RESULTS[endpoint],
    news: () => jobNews(j, endpoint),
    sent: () => focusRow('jobs', j),
  };
  ask(`${verb} ${shorten(keyName(j))}`, action, el('dl', {}, field('Job', code(keyName(j)))), el('p', {}, text));
}

// lastStart returns when the latest run of j started, or 0 if none is known.
const lastStart = j => Math.max(new Date(j.since ?? 0), new Date(j.last?.process ? j.last.started : 0));

// jobNews says whether the job is now in the state that endpoint asks for. before is the job as it
// was when the dialog opened.
function jobNews(before, endpoint) {
  const j = [...view.jobs ?? [], ...allJobs?.jobs ?? []].find(other => keyID(other) === keyID(before));
  if (!j) return null;
  if (endpoint === 'trigger' && lastStart(j) > lastStart(before)) return `A run started at ${clock(lastStart(j))}.`;
  const hasEffect = { pause: j.paused, resume: !j.paused, trigger: j.triggered }[endpoint];
  if (!hasEffect) return null;
  const mayBeUnstored = view.witness?.error || view.findings.some(f => f.id === 'jobs-omitted');
  return JOB_RESULTS[endpoint] + (mayBeUnstored ? ' The witness may not have stored this, so a new cluster may not know of it.' : '');
}

// askForce sends the fence that the page shows now, even if the page changes behind the dialog.
//
// The dialog only says what becomes of the grant. Who gets the key can't be known in advance: a
// waiter may give up, or be a LockAll that also waits for another key.
function askForce(k, h) {
  const name = holderName(h);
  const others = h.other_keys ?? [];
  const all = 1 + others.length + (h.more_keys ?? 0);
  const outcome = present([
    name ? `${name} must stop using the lock.` : UNKNOWN_HOLDER,
    h.member ? `Its grant ends once it is notified, or when its session expires (${view.session_ttl_s} s).` : 'The grant ends without waiting for that work.',
    h.cooldown_s && `A cooldown of ${duration(h.cooldown_s)} begins then, and can't be cut short.`,
    k.holders.length > 1 && 'Other holders keep their grants.',
  ]).join(' ');
  const action = {
    endpoint: 'unlock',
    params: { ...keyParam('key', k), fence: h.fence },
    news: () => grantNews(k, h.fence),
    sent: () => {
      if (!opened.has(keyID(k))) open(k);
      focusRow('keys', k);
    },
  };
  ask(`Force-unlock ${shorten(keyName(k))}`, action,
    el('dl', {},
      field(all > 1 ? 'Keys' : 'Key', code(keyName(k)), others.map(key => el('p', {}, code(printable(key)))),
        h.more_keys && el('p', {}, `and ${count(h.more_keys, 'more key')}`)),
      field('Fence', code(`${h.fence}`))),
    all > 1 && el('p', {}, el('b', {}, `One LockAll call acquired these ${all} keys, so the holder loses all of them.`)),
    el('p', {}, prose(outcome)),
    el('p', {}, prose(`If ${name ?? 'the holder'} is paused or ignores its context, it may still write later; only a fencing token check can reject that write.`)));
}

// grantNews says whether the grant of k with this fence has been revoked or has ended. It asks the
// leader, because the overview only lists the first holders of keys that have waiters.
async function grantNews(k, fence) {
  const page = view.proven && await getList('keys', { ...keyParam('prefix', k), limit: 1, after_fence: fence - 1 });
  if (!page?.keys) return null;
  const { holders = [], more_holders: more } = page.keys.find(other => keyID(other) === keyID(k)) ?? {};
  const holder = holders.find(h => h.fence >= fence);
  if (holder?.fence === fence) return holder.revoked ? 'This grant has been revoked.' : null;
  // A leader of an older release ignores after_fence, so the grant may be among those that follow.
  return holder || !more ? 'No holder has this fencing token any more.' : null;
}

// Reform lists a known member by its name, and any other process by its address. Only the latter
// can belong to another service.
const isAddress = name => /:\d+$/.test(name);

const confirmation = (value, text) => el('label', {}, el('input', { type: 'checkbox', name: 'gone', value, required: '' }), text);

function askReform() {
  const { gone } = view;
  const many = gone.length > 1;
  const hasAddresses = gone.some(isAddress);
  const claim = hasAddresses
    ? `You confirm that ${many ? 'each of ' : ''}${join(gone)} is gone for good, or belongs to another service.`
    : `You confirm that ${join(gone)} ${many ? 'are' : 'is'} gone for good.`;
  ask(`Reform ${view.group}`, { endpoint: 'reform', news: () => reformNews(gone) },
    el('p', {}, claim, ' All locks will be lost, except detached ones that the witness or a remaining process knows of.',
      !view.witness?.in_use && ` If ${many ? 'one of them' : 'it'} still runs this service, two processes may hold the same lock.`),
    hasAddresses && el('p', {}, OTHER_GROUP),
    el('p', {}, PAUSES_AFTER_REFORM),
    el('p', {}, el('b', {}, `${view.from} cannot tell a dead process from a broken network. `),
      'Check each machine first. If any dashboard of this service says that locks are granted, fix the network instead.'),
    gone.map(name => confirmation(name, `${name} is gone for good${isAddress(name) ? ', or belongs to another service' : ''}`)));
}

function askGiveUp() {
  const { gone } = view;
  ask(`Reform ${view.group}`, { endpoint: 'reform', news: () => reformNews(gone) },
    el('p', {}, 'The cluster will stop waiting for the detached locks and cooldowns that it does not know. It keeps all other locks.'),
    el('p', {}, 'If it is waiting for pages of jobs, the jobs in those pages lose their pauses and history.'),
    el('p', {}, el('b', {}, 'If one of their holders is still working, two processes may hold the same lock.')),
    confirmation(gone[0], 'The work under those locks has stopped'));
}

// reformNews says whether the page has stopped asking for the confirmation of these names.
function reformNews(gone) {
  if (!view.gone) return `Reform is not offered now. ${view.verdict.text}`;
  return String(view.gone) === String(gone) ? null : 'The list of missing processes has changed. Close this dialog to see it.';
}

const askLogin = () => ask('Log in', { endpoint: 'login' },
  el('p', {}, 'Config.Operator has not authorized you. Your browser will prompt for a username and password. If the service has its own login, use that.'));

// focusRow focuses the row of a key or job. After an action, the button that started it may vanish.
function focusRow(section, k) {
  render();
  [...$(section).querySelectorAll('tbody')].find(body => body.key === keyID(k))?.querySelector('button').focus();
}

// post sends the form of a dialog. It returns the level and text of the result, or null after a
// success. isUnknown is set if the action may or may not have taken effect.
async function post(endpoint, body) {
  const isLogin = endpoint === 'login';
  try {
    // A login has no timeout, because it waits for a person to type.
    const answer = await request(endpoint, {}, { method: 'POST', body, ...isLogin && { signal: null } });
    if (answer.status === 204) return null;
    const now = +new Date(view.at) + Date.now() - received;
    return { level: 'info', text: `As of ${clock(now)}, ${await answer.text()}`, isUnknown: true };
  } catch (error) {
    if (!error.cause) return { level: 'bad', text: 'No answer. The outcome is unknown.', isUnknown: true };
    if (isLogin && error.cause.status === 401) return { level: 'bad', text: `${LOGIN_FAILED} Reason: ${error.message}` };
    return { level: 'bad', text: error.message, isUnknown: isFromProxy(error) };
  }
}

// ask opens a dialog that posts params to endpoint. After a success it shows done, or else closes.
// If the request was sent, closing the dialog calls sent.
//
// The cluster moves on while the dialog is open. After each poll, news returns a sentence about
// what has become of the dialog's subject, or null. The dialog shows that before the request is
// sent, and in place of an unknown outcome.
function ask(action, { endpoint, params = {}, done, news, sent }, ...content) {
  const result = el('p', { role: 'alert' });
  const opener = ancestors(document.activeElement);
  const submit = el('button', { class: `action ${/unlock|reform|pause/.test(endpoint) ? 'bad' : 'info'}` }, action);
  const cancel = button('action', 'Cancel', () => $('dialog').close());
  let isSent = false;
  let outcome; // what post has returned, or its equivalent for a success

  const showsNews = () => news && (!isSent || outcome?.isUnknown);
  const show = shown => patch(result, shown && state(shown.level, shown.text));
  updateDialog = async () => {
    const text = showsNews() && await news();
    if (showsNews()) show(text ? { level: 'info', text } : outcome);
  };

  const onsubmit = async event => {
    event.preventDefault();
    const body = new URLSearchParams([...Object.entries(params), ...new FormData(event.target)]);
    // A second click or key press must not close the dialog, so Close gets neither the place of the
    // submit button nor the focus.
    isSent = submit.disabled = true;
    patch(cancel, 'Close');
    patch(result, 'Waiting…');
    result.tabIndex = -1;
    result.focus();
    outcome = await post(endpoint, body) ?? (done && { level: 'ok', text: done });
    if (outcome) show(outcome);
    else if (result.isConnected) $('dialog').close();
    submit.disabled = endpoint !== 'login'; // only a login can be tried again
    poll();
  };
  $('dialog').replaceChildren(el('form', { onsubmit }, el('h2', { id: 'question' }, `${action}?`), content, result, el('div', {}, cancel, submit)));
  $('dialog').onclose = () => {
    if ($('dialog').open) return; // the event belongs to an earlier dialog
    updateDialog = null;
    if ($('dialog').contains(document.activeElement)) document.activeElement.blur();
    if (isSent) sent?.();
    keepFocus(opener);
  };
  $('dialog').showModal();
}

async function request(endpoint, params, options) {
  // fetch rejects a URL with user:password@, which the page's address may have.
  const base = location.origin + location.pathname, below = base.endsWith('/');
  const url = new URL(below ? base + endpoint : base);
  url.search = new URLSearchParams(below ? params : { endpoint, ...params });
  const headers = { Accept: 'application/json', 'X-Requested-With': 'XMLHttpRequest' };
  const answer = await fetch(url, { headers, signal: AbortSignal.timeout(TIMEOUT_MS), ...options });
  if (answer.ok) return answer;
  throw new Error(`${(await answer.text()).trim().slice(0, 300)} (${answer.status})`, { cause: answer });
}

const getList = (endpoint, params) => request(endpoint, params)
  .then(answer => answer.json()).catch(error => ({ error: explain(error) }));

// getKnown is like getList, but returns the last known state if there is no leader.
async function getKnown(endpoint, params) {
  const current = view.proven && await getList(endpoint, params);
  return current && !current.error ? current : getList(endpoint, { ...params, last_known: 1 });
}

const utf8 = text => String.fromCharCode(...new TextEncoder().encode(text));

const ESCAPES = { a: '\x07', b: '\b', f: '\f', n: '\n', r: '\r', t: '\t', v: '\v', '\\': '\\', '"': '"' };

// unescaped reverses the escapes of keyName and of Go. Like utf8, it returns one character for each
// byte.
const unescaped = text => utf8(text).replace(/\\(?:([abfnrtv\\"])|x([\da-f]{2})|(u\{[\da-f]{1,5}\}|u[\da-f]{4}|U00(?:0[\da-f]|10)[\da-f]{4}))/g,
  (_, letter, byte, point) => letter ? ESCAPES[letter] : byte ? String.fromCharCode(parseInt(byte, 16))
    : utf8(String.fromCodePoint(parseInt(point.replace(/[^\da-f]/g, ''), 16))));

// unquoted returns the part of a key that a sentence shows exactly. A sentence may add quotes and
// punctuation, replace the end with an ellipsis, and replace invalid bytes with U+FFFD.
const unquoted = text => text.replace(/^"((?:[^"\\]|\\.)*)(?:"[:,.]?)?$/su, '$1').split(/…[:,.]?$|\ufffd/)[0];

// findKeys searches for text as it was typed. If no key matches, it tries without surrounding
// spaces, then as the list's spelling of a key, and then as a sentence's.
async function findKeys(text) {
  const trimmed = text.trim() || text;
  let page;
  for (const prefix of new Set([utf8(text), utf8(trimmed), unescaped(trimmed), unescaped(unquoted(trimmed) || trimmed)])) {
    page = await getKnown('keys', { prefix_base64: btoa(prefix), limit: MAX_KEYS });
    if (page.keys?.length) break;
  }
  return page;
}

// loadKeys updates the search and the open rows. After an error they keep their data and the focus.
async function loadKeys() {
  const text = $('search').value, keys = found?.text === text ? found.keys : [];
  if (searching()) found = { text, keys, ...await findKeys(text) };
  for (const detail of opened.values()) Object.assign(detail, view.proven ? await getDetail(detail) : { error: 'last known state' });
}

// getDetail returns the fields of an open row that have changed.
async function getDetail({ key, wanted: cursors }) {
  const get = params => getList('keys', { ...keyParam('prefix', key), limit: 1, ...params });
  const find = page => page.keys.find(k => keyID(k) === keyID(key));
  const first = await get(), rest = cursors.length && !first.error ? await get({ after_fence: cursors.at(-1) }) : null;
  const error = first.error ?? rest?.error;
  if (error) return { error };
  const free = { ...key, mode: 'free', limit: 0, holders: [], more_holders: 0, next: [], queue: null, waiters: 0, gave_up: 0, stuck: false, cooldown_left_s: 0 };
  const later = rest && find(rest), fields = { key: find(first) ?? free, canForce: !!first.can_force, error, cursors, later };
  // The later holders may have left, and a leader of an older release ignores after_fence.
  return rest && !(later?.holders[0]?.fence > cursors.at(-1)) ? { ...fields, cursors: [], wanted: [], later: null } : fields;
}

// loadJobs fetches the jobs that don't fit in the overview, if the page shows any of them.
async function loadJobs() {
  const isNeeded = view.more_jobs && (expanded.has('job') || openJob && !view.jobs.some(j => keyID(j) === openJob));
  allJobs = isNeeded ? { jobs: allJobs?.jobs, ...await getKnown('jobs', {}) } : null;
}

let timer, busy, again, retry = POLL_MS;

// poll updates the page and schedules the next update. It sends one request at a time.
async function poll() {
  clearTimeout(timer);
  again = busy;
  if (busy || document.hidden) return;
  busy = true;
  try {
    const asked = !!openJob;
    view = { ...await (await request('overview', asked ? { operator: 1 } : {})).json(), asked };
    received = Date.now();
    failure = null;
    retry = POLL_MS;
    await loadKeys();
    await loadJobs();
    await updateDialog?.();
  } catch (error) {
    if (failure) retry = Math.min(2 * retry, MAX_RETRY_MS);
    failure = error;
  }
  busy = false;
  timer = setTimeout(poll, again ? 0 : retry);
  render();
}

function browse(all) {
  browsing = all;
  found = null;
  $('search').value = '';
  opened.clear();
  render();
  poll();
}

$('search').oninput = () => {
  opened.clear();
  render();
  poll();
};
// The second click of a double-click would hit a button that the operator has not yet seen.
$('dialog').addEventListener('click', event => {
  if (event.detail < 2 || !event.target.closest('button')) return;
  event.preventDefault();
  event.stopPropagation();
}, { capture: true });
document.onvisibilitychange = poll;
document.onkeydown = event => {
  if (!view || $('dialog').open || event.ctrlKey || event.metaKey) return;
  if (event.key === '/' && event.target !== $('search')) $('search').focus();
  else if (event.key !== 'Escape') return;
  else if (!opened.size && !openJob) browse(false);
  else {
    event.target.closest('tbody')?.querySelector('button').focus();
    opened.clear();
    openJob = null;
    render();
  }
  event.preventDefault();
};
poll();
