// Tests the page in Chromium. ".ci/run page" runs this file. Screenshots stay in screenshots/.
import assert from 'node:assert/strict';
import { after, test } from 'node:test';
import axe from 'axe-core';
import { start } from './harness.js';

const { origin, browser, stop } = await start();

const DESKTOP = { width: 1280, height: 800 }, PHONE = { width: 390, height: 844 };
const context = await browser.newContext({ viewport: DESKTOP, timezoneId: 'Asia/Tokyo',
  httpCredentials: { username: 'anna', password: 'secret' } }); // sent only after a 401
after(stop);

// Loopback counts as secure. Under another name, Chromium sends no Sec-Fetch-Site without TLS.
const plainOrigin = origin.replace('127.0.0.1', 'ops.test');

// scene runs a test on a new page. Script errors, violations of the policy, and requests outside
// the handler's path fail the test.
function scene(path, name, run, prepare) {
  test(`${path}: ${name}`, async t => {
    const page = await context.newPage(), faults = [], address = path === 'pods' ? `${plainOrigin}/pods` : `${origin}/${path}/`;
    t.after(() => page.close());
    page.setDefaultTimeout(60_000);
    page.on('pageerror', error => faults.push(error.stack));
    page.on('console', message => /Content.Security.Policy/i.test(message.text()) && faults.push(message.text()));
    page.on('request', request => request.url().startsWith(address) || faults.push(request.url()));
    await prepare?.(page);
    await page.goto(address);
    try {
      await page.waitForSelector('.loaded');
      await run(page);
    } catch (error) {
      t.diagnostic(await page.innerText('body'));
      throw error;
    } finally {
      assert.deepEqual(faults, []);
    }
  });
}

const see = (page, selector, hasText) => page.locator(selector, { hasText }).first().waitFor();
const button = (page, text, within = 'body') => page.locator(`${within} button`).and(page.getByText(text, { exact: true }));
const post = (path, form) => fetch(`${origin}/${path}`, { method: 'POST', body: new URLSearchParams(form) });

// inspect checks the page in both sizes and both color schemes. axe hangs with fakeTimers.
async function inspect(page, name) {
  if (!await page.evaluate('!!window.axe')) await page.evaluate(axe.source);
  for (const size of [PHONE, DESKTOP]) {
    await page.setViewportSize(size);
    for (const colorScheme of ['dark', 'light']) {
      const label = `${name}-${size.width}-${colorScheme}`;
      await page.emulateMedia({ colorScheme });
      await page.screenshot({ path: `screenshots/${label}.png`, fullPage: !name.endsWith('dialog') });
      assert.deepEqual(await page.evaluate(findFaults), [], label);
    }
  }
}

// findFaults runs in the page.
async function findFaults() {
  const nodes = [...document.querySelectorAll('*')];
  const { violations } = await window.axe.run({ preload: false, resultTypes: ['violations'] });
  // An update of the page may have removed a node while axe was looking at it.
  if (violations.length && nodes.some(node => !node.isConnected)) return findFaults();
  const faults = violations.map(v => `${v.id}: ${v.nodes[0].html} ${v.nodes[0].failureSummary}`);
  for (const node of document.querySelectorAll('html, dialog, thead th')) {
    if (node.scrollWidth > node.clientWidth) faults.push(`${node.nodeName} scrolls sideways`);
  }
  for (const node of document.querySelectorAll('button, label, #search')) {
    if (node.checkVisibility() && Math.min(node.offsetWidth, node.offsetHeight) < 44) faults.push(`small target: ${node.outerHTML}`);
  }
  return faults;
}

// checkFirstScreen checks that the answers to the five questions need no scrolling.
async function checkFirstScreen(page) {
  const first = ['#verdict', '#keys :is(.row, .empty)'];
  for (const [size, selectors] of [[PHONE, first], [DESKTOP, [...first, '#cluster', '#events li']]]) {
    await page.setViewportSize(size);
    for (const selector of selectors) {
      const bottom = await page.locator(selector).first().evaluate(node => node.getBoundingClientRect().bottom + scrollY);
      assert.ok(bottom <= size.height, `${selector} ends at ${bottom} px of ${size.height}`);
    }
  }
}

scene('large', '3,000 processes and 100,000 keys fit', async page => {
  await see(page, '#members', 'clients alive');
  await checkFirstScreen(page);
  await inspect(page, 'large');
  await button(page, 'Show 45 more keys').click();
  assert.equal(await page.locator('#keys .row').count(), 50);
  await see(page, '#keys .foot', 'The list stops at 50 keys');
  await see(page, '#jobs .foot', 'Show 992 more jobs');
  await see(page, '#jobs .row', /mailer.*recovered/);
  await see(page, '#jobs .row', /reindex.*cancelled/);
});

scene('invented', 'times and ages come from the answer, not from the browser', async page => {
  assert.match(await page.innerText('header'), /14:02:11 UTC\+01:00/);
  assert.match(await page.innerText('.row'), /4 min 10 s/);
  await see(page, '#findings', /force-unlock the key.*Config\.Operator is not set/);
  assert.equal(await page.locator('polyline').first().evaluate(line => line.points.length), 180);
  await checkFirstScreen(page);
});

scene('witness', 'the page shows the lease, and the error as text', async page => {
  assert.match(await page.innerText('#facts'), /Witness\s+lease 12 s of 16 s 1\stakeover\s+▲ failing, last success 4 s ago/);
  await see(page, '#findings', 'the cluster pauses in 12 s, at 14:02:23');
  await see(page, '#findings', '<img src=x onerror=alert(1)> \\u{202e}');
  assert.equal(await page.locator('img').count(), 0);
  await checkFirstScreen(page);
  await inspect(page, 'witness');
});

scene('after-outage', 'the page names the witness as the cause', async page => {
  assert.match(await page.innerText('#facts'), /lease 142 s of 144 s/);
  await see(page, '#findings', 'The witness failed, so no locks were granted from 13:58:51 to 14:01:11');
  await see(page, '#findings', 'shop-6 has not yet verified that it has the same witness');
  await see(page, '#findings', 'The witness outage prevented the process');
  await inspect(page, 'after-outage');
});

scene('takeover', 'the page says when a takeover is due', async page => {
  await see(page, '#findings', 'A takeover is due in 2 min 30 s, at 14:04:41');
  await inspect(page, 'takeover');
});

scene('survivor', 'a single voter is amber if the cluster has lost the others', async page => {
  await see(page, '#findings', 'shop-1 and shop-3 are missing');
  await see(page, '#cluster .warn', 'tolerates no failure');
});

for (const [name, verdict, selector, text] of [
  ['hot-key', /■\s*7\d% of lock calls failed/, '#calls tbody', /sku-42\s*14\d/],
  ['slow-leader', /the cluster is responding slowly/, '#calls dl', /cluster\s*[12]\d\d ms.*queue\s*0 ms/],
  ['leaks', /41 locks are forgotten/, '#findings', /no longer has a reference.*600 TryLock calls/],
  ['late-sales', /■\s*8\d% of lock calls failed/, '#findings', /inside Do.*tickets.*Wait/],
  ['growing-queue', /▲.*one key is stuck/, '#findings', /grown to 600/],
  ['throttle', /●\s*Locks are granted\./, '#findings', /in a queue, especially for partner/],
  ['paused-leader', /▲.*one more voter failure would lose quorum/, '#member-list tr:has-text("failed")', /7950$/],
  ['replaced', /▲.*locks were lost/, '#event-list', /all ordinary locks were lost/],
  ['election', /Locks are granted\./, '#calls tbody', /controller possible election/],
  ['election', /Locks are granted\./, '#findings', /calls timed out.*looks like a leader election.*hangs/],
]) {
  scene(name, 'the verdict follows the callers', async page => {
    assert.match(await page.textContent('#headline'), verdict);
    assert.match(await page.textContent(selector), text);
    await inspect(page, name);
  });
}

scene('client-outlives-voters', 'a client reports its lost lock and the lost pause', async page => {
  await see(page, '[role=status]', '▲');
  await see(page, '#findings', /shop-4 lost 1 lock|all ordinary locks were lost/);
  await see(page, '#findings', 'Job report was paused in the previous cluster');
  await inspect(page, 'client-outlives-voters');
});

scene('deaths-after-an-outage', 'the page names the deaths, and does not blame the witness for them', async page => {
  assert.doesNotMatch(await page.innerText('#headline'), /witness/i);
  await see(page, '#findings', /A new cluster took over.*Find out why most voters failed/);
  for (const more of await page.locator('#events button').all()) await more.click();
  for (const name of ['shop-2', 'shop-3']) await see(page, '#events li', `${name} failed`);
  assert.doesNotMatch(await page.innerText('main'), /the witness is down/);
  await inspect(page, 'deaths-after-an-outage');
});

scene('new-cluster-waits', 'the headline names the wait and its end', async page => {
  assert.match(await page.innerText('#headline'), /New cluster: no locks are granted until \d\d:\d\d:\d\d/);
  assert.doesNotMatch(await page.innerText('#verdict'), /no leader/);
  await inspect(page, 'new-cluster-waits');
});

// fakeTimers lets a test run the page's timer by hand, and counts the page's requests.
const fakeTimers = page => page.addInitScript(() => {
  const send = window.fetch;
  window.sent = 0;
  window.fetch = (...args) => (window.sent++, send(...args));
  window.setTimeout = (run, ms) => { window.timer = { run, ms }; };
  window.clearTimeout = () => { window.timer = null; };
  AbortSignal.timeout = ms => { window.timeout = ms; };
});

// changeOverview makes a page with fakeTimers show an edited overview.
async function changeOverview(page, edit) {
  await page.route('**/overview*', async route => {
    const json = await (await route.fetch()).json();
    edit(json);
    await route.fulfill({ json });
  });
  await page.evaluate('timer.run()');
}

scene('large', 'a hidden tab sends no request, and retries back off', async page => {
  const hide = hidden => page.evaluate(value => {
    Object.defineProperty(document, 'hidden', { value, configurable: true });
    document.dispatchEvent(new Event('visibilitychange'));
    return [window.sent, window.timer];
  }, hidden);
  assert.deepEqual(await page.evaluate('[timer.ms, timeout]'), [2000, 3000]);
  assert.deepEqual(await hide(true), [1, null]);
  assert.deepEqual(await hide(false), [2, null]);
  await page.waitForFunction(() => window.timer);
  await page.route('**/overview', route => route.abort());
  for (const ms of [2000, 4000, 8000, 8000]) assert.equal(await page.evaluate('timer.run().then(() => timer.ms)'), ms);
  assert.equal(await page.evaluate('timer.run(), document.onvisibilitychange(), sent'), 7, 'one request at a time');
}, fakeTimers);

scene('large', 'focus, selection and open rows survive a new order', async page => {
  await button(page, 'sku-42').press('Enter');
  await page.waitForFunction(() => window.timer);
  await page.locator('.detail code').first().evaluate(node => getSelection().selectAllChildren(node));
  await page.route('**/overview', async route => {
    const json = await (await route.fetch()).json();
    json.waiting.reverse();
    await route.fulfill({ json });
  }, { times: 1 });
  for (const row of [5, 0]) {
    await page.evaluate('timer.run()');
    assert.equal(await page.locator('.row').nth(row).locator('[aria-expanded=true]:focus').count(), 1);
    assert.equal(await page.evaluate('String(getSelection())'), 'sku-42');
  }
}, fakeTimers);

scene('large', 'different keys look different, and the answer says which are stuck', async page => {
  await page.route('**/overview', async route => {
    const json = await (await route.fetch()).json();
    json.waiting = [' ', 'a  b ', 'a\u00a0b\u3164', 'a\n', 'a\\n'].map((key, i) => ({ ...json.waiting[0], key, stuck: i === 0 }));
    await route.fulfill({ json });
  });
  await page.evaluate('timer.run()');
  assert.deepEqual([await page.locator('#keys .row button').allInnerTexts(), await page.locator('#keys .row.warn').count()],
    [['\\u{20}', 'a\\u{20} b\\u{20}', 'a\\u{a0}b\\u{3164}', 'a\\n', 'a\\\\n'], 1]);
}, fakeTimers);

scene('large', 'errors with several lines read as sentences', async page => {
  await changeOverview(page, json => {
    json.findings[0].help = 'Failed to connect to `user=shop`:  127.0.0.1:5432: dial error ';
    json.events[0].text = json.jobs[1].last.error = 'failed to connect:\n\t127.0.0.1:5432: dial error\n';
  });
  await button(page, 'mailer').click();
  for (const selector of ['#findings', '#events', '#jobs .detail']) await see(page, selector, ': 127.0.0.1:5432: dial error');
  assert.doesNotMatch(await page.innerText('main'), /\\[un]/);
}, fakeTimers);

scene('invented', 'a latency without measurements is not zero', async page => {
  const unknown = { median_ms: 0, p99_ms: 0, unknown: true };
  await changeOverview(page, json => { json.calls = { all: 20, failed: 20, cluster: unknown, queue: unknown }; });
  assert.match(await page.textContent('#calls dl'), /cluster–\s*Median in the queue–\s*$/);
}, fakeTimers);

scene('witness', 'a process that knows nothing says so', async page => {
  await changeOverview(page, json => Object.assign(json, {
    proven: false, leader: undefined, waiting: [], jobs: [], now: { keys: 0, holders: 0, waiters: 0, sessions: 0 },
    witness: { in_use: false, takeovers: 0, error: 'connection refused' },
  }));
  assert.match(await page.innerText('#facts'), /Leader\s+unknown.*Witness\s+unknown.*Held\s+unknown/s);
  assert.equal(await page.innerText('#job-list'), 'unknown');
}, fakeTimers);

scene('invented', 'a detached lock names its holder, or warns that it is unknown', async page => {
  for (const [process, cell, warning] of [
    ['shop-4', /^shop-4 \(detached\)/, 'shop-4 must stop using the lock'], [undefined, /^unknown \(detached\)/, 'its work may still be running'],
  ]) {
    await changeOverview(page, json => {
      json.can_operate = true;
      Object.assign(json.waiting[0].holders[0], { member: '', detached: true, process });
    });
    assert.match(await page.textContent('[data-label="Held by"]'), cell);
    await button(page, 'Force-unlock…').click();
    await see(page, 'dialog', warning);
    await button(page, 'Cancel').click();
  }
}, fakeTimers);

scene('actions', 'an operator forces a lock by keyboard', async page => {
  await page.keyboard.press('/');
  await page.keyboard.insertText('sku-42');
  await see(page, 'h2', 'Keys in use');
  await button(page, 'sku-42').waitFor();
  await page.keyboard.press('Tab');
  await page.keyboard.press('Enter');
  await see(page, '.detail', 'value of sku-42');
  await button(page, 'Force-unlock…', '.detail').waitFor();
  await page.keyboard.press('Tab');
  await page.keyboard.press('Enter');
  await see(page, 'dialog', 'shop-2 must stop using the lock. Its grant ends once it is notified, or when its session expires (10 s).');
  await inspect(page, 'force-dialog');
  await page.keyboard.press('Tab');
  assert.equal(await page.innerText(':focus'), 'Force-unlock sku-42');
  await confirm(page, 'unlock', 204, () => page.keyboard.press('Enter'));
  await see(page, '[data-label="Held by"]', 'shop-3');
  await see(page, '#events', /sku-42.* force-unlocked/);
  await page.keyboard.press('Escape');
  assert.equal(await page.locator('.detail').count(), 0);
});

// confirm submits the dialog and checks the answer. A stall of the machine can cause an election,
// and the answer 202 or 503. The test then resends the request, as an operator would.
async function confirm(page, endpoint, want, submit, change = form => form) {
  await page.route(`**/${endpoint}`, async route => {
    let response, resent = -1;
    do response = await route.fetch({ postData: change(route.request().postData()) });
    while (++resent < 60 && [202, 503].includes(response.status()));
    // If an earlier attempt has succeeded, a later one conflicts with it.
    await route.fulfill(resent && want === 204 && response.status() === 409 ? { status: 204 } : { response });
  }, { times: 1 });
  await page.evaluate('void (AbortSignal.timeout = () => {})');
  const [answer] = await Promise.all([page.waitForResponse(`**/${endpoint}`), submit()]);
  assert.equal(answer.status(), want);
  if (want === 204 && endpoint === 'pause') await see(page, '[role=alert]', 'The job has been paused.');
  else if (want === 204) await page.locator('dialog').waitFor({ state: 'hidden' });
  else await see(page, '[role=alert]', `(${want})`);
}

scene('actions', 'force changes nothing after the holder has changed', async page => {
  await button(page, 'sku-43').click();
  await button(page, 'Force-unlock…', '.detail').click();
  const [fence] = (await page.innerText('.detail')).match(/(?<=Fence\s+)\d+/);
  while ([202, 503].includes((await post('actions/unlock', { key: 'sku-43', fence })).status));
  await see(page, '.holder', 'shop-3');
  await confirm(page, 'unlock', 409, () => button(page, 'Force-unlock sku-43').click());
});

scene('actions', 'the page continues after a restart of its process', async page => {
  await page.fill('#search', 'sku-42');
  await page.locator('#keys .row').nth(1).waitFor({ state: 'detached' });
  await button(page, 'sku-42').waitFor();
  await post('kill');
  await see(page, '[role=status]', /No answer since \d\d:\d\d:\d\d, retrying/);
  await see(page, 'header', 'shop-1 is not responding');
  await page.screenshot({ path: 'screenshots/no-answer-1280-light.png' });
  await page.fill('#search', 'sku-43');
  await see(page, '#keys .empty', 'shop-1 is not responding');
  await post('start');
  await see(page, '[role=status]', 'Locks are granted');
  await button(page, 'sku-43').waitFor();
});

scene('healthy', 'a reader sees no values and no actions', async page => {
  await see(page, '[role=status]', 'Locks are granted.');
  await checkFirstScreen(page);
  await inspect(page, 'healthy');
  await button(page, 'List all keys in use').click();
  await button(page, 'invoices').waitFor();
  await button(page, 'leader/cron').click();
  await see(page, '.detail', 'Waiters in queue order');
  assert.doesNotMatch(await page.innerText('main'), /Force|Value/);
});

scene('stuck', 'the page names the key, the holder and the line of code', async page => {
  await see(page, '[role=status]', 'one key is stuck');
  await see(page, '.row.warn', /sku-42.*shop-2.*main\.go:\d+/);
  await checkFirstScreen(page);
  await button(page, 'sku-42').click();
  await button(page, 'Force-unlock…', '.detail').waitFor();
  await see(page, '.holder', /Expires\s*in (3 h|2 h \d+ min)/);
  await inspect(page, 'stuck');
});

scene('hostile', 'search accepts a key as a finding prints it', async page => {
  await see(page, '[role=status]', '4 keys are stuck');
  await page.locator('#findings button', { hasText: /more finding/ }).click();
  const printed = (await page.locator('#findings p', { hasText: ': held by' }).allTextContents()).map(text => text.split(': held by')[0]);
  assert.ok(printed.includes('"two\\nlines\\x1b[2J\\u202e"'), printed.join());
  for (const text of printed) {
    await page.fill('#search', 'no such key');
    await see(page, '#keys .empty', 'No key in use');
    await page.fill('#search', text);
    await see(page, '#keys .row button', text.match(/\w{3}/)[0]);
    assert.equal(await page.locator('#keys .row').count(), 1, text);
  }
});

scene('hostile', 'keys are text', async page => {
  await see(page, '[role=status]', 'stuck');
  const keys = ['<img src=x onerror=alert(1)>', `${'W'.repeat(24)}…${'W'.repeat(24)}`, 'bytes\\xff\\xfe', 'two\\nlines\\u{1b}[2J\\u{202e}'];
  assert.deepEqual((await page.locator('.row button').allTextContents()).sort(), keys);
  for (const key of keys.slice(0, 3)) await button(page, key).press('Enter');
  await button(page, 'Force-unlock…', '.detail').nth(2).waitFor();
  await inspect(page, 'hostile');
  assert.equal(await page.locator('img').count(), 0);
  await page.locator('.detail', { hasText: keys[2] }).getByRole('button').click();
  await confirm(page, 'unlock', 204, () => button(page, `Force-unlock ${keys[2]}`).click());
});

scene('pods', 'names stay on one line, and jobs show their state', async page => {
  await page.locator('#findings button', { hasText: /more finding/ }).click();
  await see(page, '#findings', /Job invoices failed.*the bank refused <img/);
  await see(page, '#findings', /Job backup has different schedules: one in checkout-api.*another in checkout-api/);
  await see(page, '#jobs .row', /export.*failed.*retry in (2 h|1 h \d+ min)/);
  await see(page, '#jobs .row', /purge.*by hand/);
  await see(page, '#findings', 'Job february-30 is never due');
  await see(page, '#jobs .row', /mailer.*checkout-api-7d9f8b6c54-\w{5}/);
  await see(page, '#members', 'eu-west-1c');
  await button(page, 'Log in…', '#findings').waitFor();
  assert.deepEqual(await page.locator('#keys .row button').allInnerTexts(), ['sku-42']);
  await button(page, 'invoices').click();
  await see(page, '#jobs .detail', /Error.*the bank refused.*Log in…/);
  assert.equal(await page.locator('img').count(), 0);
  await inspect(page, 'pods');
  for (const size of [PHONE, DESKTOP]) {
    await page.setViewportSize(size);
    assert.deepEqual(await page.evaluate(findBrokenNames), [], `${size.width} px`);
  }
});

// findBrokenNames runs in the page. It returns the texts in which a pod's name spans lines.
function findBrokenNames() {
  const texts = document.createTreeWalker(document.body, NodeFilter.SHOW_TEXT), broken = [];
  for (let node; node = texts.nextNode();) {
    for (const { index, 0: name } of node.data.matchAll(/checkout-api-\w+-\w+/g)) {
      const range = new Range();
      range.setStart(node, index);
      range.setEnd(node, index + name.length);
      if (new Set([...range.getClientRects()].map(r => r.top)).size > 1) broken.push(node.data);
    }
  }
  return broken;
}

scene('pods', 'an operator logs in behind a proxy, and controls jobs and locks', async page => {
  const act = async (label, submit) => {
    await button(page, label).first().click();
    const [request] = await Promise.all([page.waitForRequest(r => r.method() === 'POST'), page.locator('dialog').getByText(submit, { exact: true }).click()]);
    assert.equal(await request.headerValue('Sec-Fetch-Site'), null);
    assert.ok([202, 204].includes((await request.response()).status()));
    await page.keyboard.press('Escape'); // the dialog may stay to show the result
    await page.reload();
  };
  await act('Log in…', 'Log in');
  await button(page, 'report').click();
  await button(page, 'Run…').waitFor();
  await inspect(page, 'pods-operator');
  await act('Run…', 'Run report');
  await see(page, '#jobs .row', /report.*ok/);
  await button(page, 'mailer').click();
  await act('Pause…', 'Pause mailer');
  await see(page, '#jobs .row', /mailer\W*paused/);
  await button(page, 'mailer').click();
  await act('Resume…', 'Resume mailer');
  await see(page, '#jobs .row', /mailer.*checkout-api/);
  await act('Force-unlock…', 'Force-unlock sku-42');
  await see(page, '#events', /sku-42 force-unlocked/);
  await see(page, '#events', 'anna force-unlocked sku-42');
});

// visit opens an address in a browser of its own. With a password, that answers each prompt once.
// Without one, it cancels them.
async function visit(t, address, password) {
  const own = await browser.newContext({ ignoreHTTPSErrors: true, httpCredentials: password && { username: 'anna', password } });
  t.after(() => own.close());
  const page = await own.newPage();
  page.setDefaultTimeout(60_000);
  if (!password) {
    const devtools = await own.newCDPSession(page), send = (...args) => devtools.send(...args).catch(() => {}); // the page has closed
    devtools.on('Fetch.requestPaused', ({ requestId }) => send('Fetch.continueRequest', { requestId }));
    devtools.on('Fetch.authRequired', ({ requestId }) => send('Fetch.continueWithAuth', { requestId, authChallengeResponse: { response: 'CancelAuth' } }));
    await devtools.send('Fetch.enable', { handleAuthRequests: true });
  }
  return [page, await page.goto(address)];
}

for (const [name, password] of [['is cancelled', undefined], ['has a wrong password', 'wrong'], ['succeeds', 'secret']]) {
  test(`pods: a login at a held key ${name}`, async t => {
    const [page] = await visit(t, `${plainOrigin}/pods`, password);
    await page.fill('#search', 'ledger');
    await button(page, 'ledger').click();
    await button(page, 'Log in…', '#keys .detail').click();
    await button(page, 'Log in', 'dialog').click();
    if (password === 'secret') {
      await button(page, 'Force-unlock…', '#keys .detail').waitFor();
      assert.equal(await page.innerText(':focus'), 'ledger');
      return;
    }
    await see(page, '[role=alert]', /password is wrong, or the login was cancelled.*only admins may act/);
    await page.screenshot({ path: 'screenshots/login-dialog-1280-light.png' });
    assert.ok(await button(page, 'Log in', 'dialog').isEnabled());
    await button(page, 'Close').click();
    await page.waitForResponse('**/pods?endpoint=overview');
    assert.equal(await page.innerText(':focus'), 'Log in…');
    assert.doesNotMatch(await page.innerText('body'), /No answer|Force-unlock…|Value/);
  });
}

test('private: without an Operator, the page says what to set', async t => {
  const page = await context.newPage();
  t.after(() => page.close());
  assert.equal((await page.goto(`${origin}/closed/`)).status(), 403);
  assert.match(await page.innerText('body'), /set Config\.Operator.*DISTLOCK_OPEN_DASHBOARD=true/);
});

const privateAddress = async () => `${await (await fetch(`${origin}/private`)).text()}/locks/`.replace('127.0.0.1', 'ops.test');

test('private: a password that has become wrong is not an outage', async t => {
  const [page] = await visit(t, await privateAddress(), 'secret');
  await page.waitForSelector('.loaded');
  t.after(() => post('restore'));
  const [refusal] = await Promise.all([page.waitForResponse(answer => !answer.ok()), post('revoke')]);
  assert.equal(await refusal.headerValue('WWW-Authenticate'), null, 'an update must not open a prompt');
  await see(page, '[role=status]', 'Not logged in');
  await see(page, 'header', 'the password has changed');
  await inspect(page, 'logged-out');
  await button(page, 'Log in…').click();
  await post('restore');
  await button(page, 'Log in', 'dialog').click();
  await see(page, '[role=status]', 'Locks are granted');
});

test('private: an operator logs in behind a TLS proxy', async t => {
  const address = await privateAddress();
  const [, refusal] = await visit(t, address, 'wrong');
  assert.equal(refusal.status(), 401);
  const [page] = await visit(t, address, 'secret');
  await button(page, 'List all keys in use').click();
  await button(page, 'customer-4711').click();
  await button(page, 'Force-unlock…').click();
  const [answer] = await Promise.all([page.waitForResponse('**/unlock'), button(page, 'Force-unlock customer-4711').click()]);
  assert.ok([202, 204].includes(answer.status()), `status ${answer.status()}`);
  await see(page, '#events', 'customer-4711 force-unlocked');
});

scene('operations', 'search explains itself, and accepts what the page shows', async page => {
  for (const [text, key] of [
    ['SKU-99 ', 'SKU-99'], ['DOMAIN\\\\user', 'DOMAIN\\\\user'], ['DOMAIN\\user', 'DOMAIN\\\\user'], ['bytes\\xff', 'bytes\\xff'], [' über\\n', 'über\\n'],
    ['"DOMAIN\\\\user":', 'DOMAIN\\\\user'], ['"\\u00fcber\\n"', 'über\\n'], ['bytes\ufffd', 'bytes\\xff'], ['SKU-9…', 'SKU-99'],
  ]) {
    await page.fill('#search', 'sku-99');
    await see(page, '#keys .empty', 'exact beginning of a key, and is case-sensitive');
    await page.fill('#search', text);
    await button(page, key).waitFor();
  }
});

scene('operations', 'a confirmation shows the whole key and token, also on a small phone', async page => {
  await page.setViewportSize({ width: 320, height: 640 });
  await page.fill('#search', 'xxx');
  await page.locator('#keys .row button[title*="-2-"]').click();
  await button(page, 'Force-unlock…').waitFor();
  await page.locator('#keys').screenshot({ path: 'screenshots/holder-320-light.png' });
  const width = async selector => (await page.locator(selector).boundingBox()).width;
  assert.equal(await width('.holder > div'), await width('.holder'));
  const [fence] = (await page.innerText('.detail')).match(/(?<=Fence\s+)\d+/);
  await button(page, 'Force-unlock…').click();
  await page.screenshot({ path: 'screenshots/force-dialog-320-light.png' });
  assert.match(await page.innerText('dialog'), new RegExp(`x{30}-2-x{30}\\s+Fence\\s+${fence}`));
});

scene('operations', 'a cooldown is named, and the focus stays in its row', async page => {
  await button(page, 'payout').click();
  await button(page, 'Force-unlock…').click();
  await see(page, 'dialog', 'A cooldown of 10 min begins then');
  await confirm(page, 'unlock', 204, () => button(page, 'Force-unlock payout').click());
  await see(page, '[data-label="Held by"]', /cooldown, (10 min|9 min \d+ s) left/);
  assert.equal(await page.innerText(':focus'), 'payout');
});

scene('operations', 'a cooldown of 115 s is not understated', async page => {
  await page.fill('#search', 'refund');
  await button(page, 'refund').click();
  await see(page, '.holder', /Cooldown\s*1 min 55 s/);
  await button(page, 'Force-unlock…', '.detail').click();
  await see(page, 'dialog', 'A cooldown of 1 min 55 s begins');
  await confirm(page, 'unlock', 204, () => button(page, 'Force-unlock refund').click());
  await see(page, '[data-label="Held by"]', /cooldown, 1 min \d+ s left/);
});

scene('operations', 'the dialog and the event name all keys of a LockAll', async page => {
  await page.fill('#search', 'account');
  await button(page, 'account-2').click();
  await button(page, 'Force-unlock…', '.detail').click();
  await see(page, 'dialog', /Keys\s*account-2\s*account-1\s*account-<b>3.*these 3 keys, so the holder loses all/);
  await inspect(page, 'lock-all-dialog');
  await confirm(page, 'unlock', 204, () => button(page, 'Force-unlock account-2').click());
  await see(page, '#events li', /^(?=.*force-unlocked)(?=.*account-1)(?=.*account-2)(?=.*account-<b>3)/);
});

scene('operations', 'the last of 201 shared holders can be force-unlocked', async page => {
  await page.fill('#search', 'catalog');
  await button(page, 'catalog').click();
  for (const [turn, last] of [['Next', 200], ['Previous', 100], ['Next', 200], ['Next', 201]]) {
    await button(page, `${turn} holders`).click();
    await see(page, '.holder:last-child', `reader ${last}`);
    assert.match(await page.innerText(':focus'), /^Holders/);
  }
  await see(page, '#keys .row', 'shop-1 +200');
  await page.locator('#keys').screenshot({ path: 'screenshots/last-holders-1280-light.png' });
  await button(page, 'Force-unlock…', '.detail').click();
  await see(page, 'dialog', 'Other holders keep their grants');
  await confirm(page, 'unlock', 204, () => button(page, 'Force-unlock catalog').click());
  await see(page, '#keys .row', 'shop-1 +199');
  await see(page, '.holder:last-child', 'reader 100');
});

scene('operations', 'the focus stays nearby when Escape removes its row', async page => {
  await button(page, 'List all keys in use').click();
  await button(page, 'SKU-99').click();
  await button(page, 'Force-unlock…', '.detail').press('Escape');
  assert.equal(await page.innerText(':focus'), 'SKU-99');
  await page.keyboard.press('Escape');
  assert.equal(await page.innerText(':focus'), 'Waiting');
});

scene('operations', 'the last of 67 jobs can be paused', async page => {
  await button(page, 'Show 59 more jobs').click();
  assert.equal(await page.innerText(':focus'), 'job-08');
  await button(page, 'job-66').click();
  await button(page, 'Pause…').click();
  await see(page, 'dialog', 'neither a DataDir nor a witness, so the pause is lost');
  await confirm(page, 'pause', 204, () => button(page, 'Pause job-66').click());
  await button(page, 'Close').click();
  await see(page, '#jobs .row', /job-66\W*paused/);
  await see(page, '#events', 'anna paused job job-66');
  assert.equal(await page.innerText(':focus'), 'job-66');
});

scene('large', 'the page says what it does not know, and what a pause drops', async page => {
  await changeOverview(page, json => {
    json.can_operate = json.jobs[2].triggered = true;
    Object.assign(json.waiting[0].holders[0], { since_unknown: true, more_keys: 63 });
  });
  await see(page, '[data-label=For]', 'at least 4 min 10 s');
  await button(page, 'Force-unlock…').click();
  await see(page, 'dialog', /sku-42\s*and 63 more keys.*these 64 keys/);
  await button(page, 'Cancel').click();
  await button(page, 'reindex').click();
  await button(page, 'Pause…').click();
  await see(page, 'dialog', 'and so is its queued run');
}, fakeTimers);

scene('invented', 'a second click or key press leaves the result of an action', async page => {
  await changeOverview(page, json => { json.can_operate = true; });
  let posts = 0;
  await page.route('**/unlock', route => (posts++, route.fulfill({ status: 409, body: 'nothing was changed' })));
  const twice = [submit => submit.dblclick({ delay: 50 }), async submit => {
    await submit.press('Enter');
    await page.keyboard.press('Enter');
  }];
  for (const size of [DESKTOP, PHONE]) {
    await page.setViewportSize(size);
    for (const confirmTwice of twice) {
      await button(page, 'Force-unlock…').click();
      await confirmTwice(button(page, 'Force-unlock sku-42'));
      await see(page, 'dialog[open] [role=alert]', 'nothing was changed');
      await button(page, 'Close').click();
    }
  }
  assert.equal(posts, 4);
}, fakeTimers);

// The first waiter may be a LockAll that also waits for another key, or may give up.
scene('invented', 'the page promises the key to nobody', async page => {
  for (const next of [['shop-7'], []]) {
    await changeOverview(page, json => {
      json.can_operate = true;
      json.waiting[0].next = next;
    });
    await button(page, 'Force-unlock…').click();
    assert.doesNotMatch(await page.innerText('dialog'), /shop-7|next|free/);
    await button(page, 'Cancel').click();
  }
  assert.doesNotMatch(await page.innerText('#keys thead'), /Next/);
}, fakeTimers);

const PENDING = { status: 202, body: 'the outcome is not known yet: the action is still in progress' };
const UNKNOWN_OUTCOMES = [
  [route => route.fulfill(PENDING), /As of 14:0\d:\d\d, the outcome is not known yet/],
  [route => route.abort(), 'The outcome is unknown'],
  [route => route.fulfill({ status: 504, body: 'Gateway Timeout' }), '(504)'],
];

// showJob makes a page with fakeTimers show an operator one cron job, which has the given fields.
async function showJob(page, fields, witness) {
  await page.waitForFunction(() => window.timer);
  await changeOverview(page, json => {
    Object.assign(json, { can_operate: true, more_jobs: 0, witness, jobs: [{ key: 'report', kind: 'cron', running: [], ...fields }] });
  });
}

scene('large', 'a dialog shows the result of a job\'s action once the row does', async page => {
  const at = '2026-12-17T13:02:11Z';
  await showJob(page, {});
  await button(page, 'report').click();
  for (const [verb, endpoint, before, after, want] of [
    ['Pause', 'pause', {}, { paused: true }, 'The job has been paused.'],
    ['Resume', 'resume', { paused: true }, {}, 'The job has been resumed.'],
    ['Run', 'trigger', {}, { triggered: true }, 'The job has been triggered.'],
    ['Run', 'trigger', {}, { running: ['shop-1'], since: at }, 'A run started at 14:02:11.'],
    ['Run', 'trigger', {}, { last: { process: 'shop-1', started: at, ended: at } }, 'A run started at 14:02:11.'],
  ]) {
    for (const [answer, unknown] of UNKNOWN_OUTCOMES) {
      await showJob(page, before);
      await page.route(`**/${endpoint}`, answer);
      await button(page, `${verb}…`).click();
      await button(page, `${verb} report`).click();
      await see(page, '[role=alert]', unknown);
      await showJob(page, after);
      assert.equal(await page.innerText('[role=alert]'), `● ${want}`);
      await button(page, 'Close').click();
    }
  }
}, fakeTimers);

scene('large', 'a dialog does not hide that the witness may lack a pause', async page => {
  await showJob(page, {});
  await button(page, 'report').click();
  await page.route('**/pause', route => route.fulfill(PENDING));
  await button(page, 'Pause…').click();
  await button(page, 'Pause report').click();
  await see(page, '[role=alert]', 'not known yet');
  await showJob(page, { paused: true }, { in_use: true, takeovers: 0, error: 'connection refused' });
  assert.match(await page.innerText('[role=alert]'), /has been paused.*may not have stored/);
  await changeOverview(page, json => Object.assign(json, {
    more_jobs: 0,
    jobs: [{ key: 'report', kind: 'cron', running: [], paused: true }],
    findings: [{ id: 'jobs-omitted', level: 'warn', text: 'The witness has no room.' }],
  }));
  assert.match(await page.innerText('[role=alert]'), /has been paused.*may not have stored/);
}, fakeTimers);

scene('invented', 'a force-unlock dialog follows its grant', async page => {
  await changeOverview(page, json => { json.can_operate = true; });
  await page.route('**/unlock', route => route.fulfill(PENDING));
  await button(page, 'Force-unlock…').click();
  await button(page, 'Force-unlock sku-42').click();
  await see(page, '[role=alert]', 'not known yet');
  for (const [edit, want] of [
    [() => {}, /not known yet/],
    [json => { json.keys[0].holders[0].revoked = true; }, /has been revoked/],
    [json => { json.keys[0].holders[0].fence++; }, /No holder has this fencing token/],
    [json => { json.keys = []; }, /No holder has this fencing token/],
  ]) {
    await page.waitForFunction(() => window.timer);
    await page.route('**/keys?*', async route => {
      const json = await (await route.fetch()).json();
      edit(json);
      await route.fulfill({ json });
    });
    await page.evaluate('timer.run()');
    assert.match(await page.innerText('[role=alert]'), want);
  }
}, fakeTimers);

const offerReform = (page, gone) => changeOverview(page, json => {
  Object.assign(json, { gone, can_reform: true, findings: [{ id: 'gone', level: 'bad', text: 'Processes are missing.' }] });
});

scene('invented', 'a Reform dialog says when its question is out of date', async page => {
  await offerReform(page, ['shop-1', 'shop-3']);
  await button(page, 'Reform…').click();
  await offerReform(page, ['shop-1']);
  assert.match(await page.innerText('[role=alert]'), /list of missing processes has changed/);
  await changeOverview(page, () => {});
  assert.match(await page.innerText('[role=alert]'), /Reform is not offered now.*Locks are granted/);
}, fakeTimers);

scene('invented', 'Reform accepts that an address belongs to another service', async page => {
  await offerReform(page, ['10.0.0.9:7950', 'shop-3']);
  await button(page, 'Reform…').click();
  assert.deepEqual(await page.locator('dialog label').allInnerTexts(),
    ['10.0.0.9:7950 is gone for good, or belongs to another service', 'shop-3 is gone for good']);
  assert.match(await page.innerText('dialog'), /different Group may keep running/);
  assert.doesNotMatch(await page.innerText('dialog'), /are gone for good|is still running/);
  await page.setViewportSize(PHONE);
  await page.screenshot({ path: 'screenshots/reform-dialog-390-light.png' });
}, fakeTimers);

// isFocusVisible runs in the page.
function isFocusVisible() {
  const { top, bottom } = document.activeElement.getBoundingClientRect();
  return document.activeElement !== document.body && bottom > 0 && top < innerHeight;
}

scene('large', 'a longer list takes the focus to its first new item', async page => {
  await page.setViewportSize(PHONE);
  await changeOverview(page, json => {
    const many = item => Array.from({ length: 40 }, (_, i) => item(i));
    json.more_jobs = 0;
    json.findings = many(i => ({ id: 'stuck', level: 'warn', key: `key-${i}`, text: `finding ${i}` }));
    json.events = many(i => ({ level: 'info', at: new Date(new Date(json.at) - 1000 * i).toISOString(), text: `event ${i}` }));
    json.calls = { all: 0, failed: 0 };
    json.worst_keys = many(i => ({ key: `key-${i}`, gave_up: 1, refused: 0, longest_wait_ms: 1, last: json.at }));
  });
  for (const [section, items] of [
    ['#verdict', 'li'], ['#keys', '.row'], ['#calls', 'tbody tr'], ['#jobs', '.row'], ['#events', 'li'], ['#members', 'tbody tr'],
  ]) {
    const shown = await page.locator(`${section} ${items}`).count();
    await page.locator(`${section} button`, { hasText: /^Show \S+ more/ }).press('Enter');
    await page.waitForFunction(() => window.timer);
    await page.evaluate('timer.run()');
    assert.ok(await page.locator(`${section} ${items}`).nth(shown).evaluate(item => item.matches(':focus-within')), section);
    assert.ok(await page.evaluate(isFocusVisible), section);
    await page.locator(`${section} button`, { hasText: 'Show fewer' }).press('Enter');
    assert.match(await page.innerText(':focus'), /^Show \S+ more/);
    assert.ok(await page.evaluate(isFocusVisible), section);
  }
  await page.locator('#calls tbody tr').last().focus();
  await changeOverview(page, json => {
    json.calls = { all: 0, failed: 0 };
    json.worst_keys = [{ key: 'other', gave_up: 1, refused: 0, longest_wait_ms: 1, last: json.at }];
  });
  assert.equal(await page.innerText(':focus'), 'Lock calls');
  await button(page, 'List all keys in use').press('Enter');
  assert.equal(await page.innerText(':focus'), 'Keys in use');
}, fakeTimers);

scene('invented', 'a long key stays inside the confirmation button', async page => {
  await page.setViewportSize({ width: 320, height: 640 });
  for (const key of ['W'.repeat(200), 'tenants/4711/orders/2026-12-17/invoices/0815/lines/42']) {
    await changeOverview(page, json => {
      json.can_operate = true;
      json.findings[0].key = json.waiting[0].key = key;
    });
    await button(page, 'Force-unlock…').click();
    const submit = page.locator('dialog button.bad');
    await submit.scrollIntoViewIfNeeded();
    await page.screenshot({ path: `screenshots/long-key-dialog-${key[0]}-320-light.png` });
    const margins = await submit.evaluate(node => {
      const range = new Range();
      range.selectNodeContents(node);
      const text = range.getBoundingClientRect(), box = node.getBoundingClientRect();
      return [text.top - box.top, box.right - text.right, box.bottom - text.bottom, text.left - box.left];
    });
    assert.ok(Math.min(...margins) >= 8, `the margins around the text are ${margins}`);
    assert.ok(await page.locator('dialog').evaluate(node => node.scrollWidth <= node.clientWidth));
    await button(page, 'Cancel').click();
  }
}, fakeTimers);

scene('large', 'long keys that differ in the middle look different', async page => {
  const a = 'a'.repeat(100), keys = [`${a}-1-${a}`, `${a}-2-${a}`, 'b'.repeat(100), 'b'.repeat(101), `${'c'.repeat(100)}1`];
  await changeOverview(page, json => {
    json.waiting = keys.map(key => ({ ...json.waiting[0], key }));
    json.jobs = keys.map(key => ({ ...json.jobs[0], key }));
    json.calls = { all: 0, failed: 0 };
    json.worst_keys = keys.map(key => ({ key, gave_up: 1, refused: 0, longest_wait_ms: 1, last: json.at }));
  });
  await button(page, 'Show 2 more busy keys').click();
  for (const list of ['#keys', '#jobs', '#calls']) {
    const labels = await page.locator(`${list} tbody th`).allInnerTexts();
    assert.equal(new Set(labels.filter(text => text.length < 60)).size, keys.length, labels.join('\n'));
  }
}, fakeTimers);

scene('large', 'durations round up, and a time of another day has its date', async page => {
  const ages = [[59.5, '1 min'], [115, '1 min 55 s'], [3599.5, '1 h'], [3601, '1 h 1 min'], [172_801, '2 days 1 h']];
  const events = [[14, '00:02'], [15, '16 Dec 23:02'], [365 * 24, '17 Dec 2025 14:02']];
  await changeOverview(page, json => {
    const ago = s => new Date(new Date(json.at) - 1000 * s).toISOString();
    ages.forEach(([s], i) => { json.waiting[i].holders[0].since = ago(s); });
    json.events = events.map(([hours]) => ({ ...json.events[0], at: ago(hours * 3600) }));
  });
  assert.deepEqual(await page.locator('[data-label=For]').allTextContents(), ages.map(([, text]) => text));
  assert.deepEqual(await page.locator('#events time').allTextContents(), events.map(([, text]) => text));
  await page.screenshot({ path: 'screenshots/dates-1280-light.png' });
  await page.route('**/overview', route => route.abort());
  await page.evaluate('{ const tomorrow = Date.now() + 86400_000; Date.now = () => tomorrow; timer.run(); }');
  await see(page, '[role=status]', 'No answer since 17 Dec 14:02:11');
}, fakeTimers);

scene('invented', 'the focus never moves to the button of another key', async page => {
  await changeOverview(page, json => { json.can_operate = true; });
  await button(page, 'Force-unlock…').focus();
  await changeOverview(page, json => {
    json.can_operate = true;
    json.findings[0].key = json.waiting[0].key = 'sku-43';
  });
  await button(page, 'sku-43').waitFor();
  assert.equal(await page.locator('button:focus').count(), 0);
}, fakeTimers);

scene('large', 'in an outage, the jobs are marked as last known', async page => {
  await changeOverview(page, json => {
    Object.assign(json, { proven: false, stale: json.at });
    json.waiting[0].holders[0].since = new Date(new Date(json.at) - 119 * 60_000).toISOString();
  });
  await see(page, '#jobs .foot', 'Last known state as of 14:02:11');
  await see(page, '#keys .row', '1 h 59 min');
}, fakeTimers);

scene('no-majority', 'search shows the last known keys', async page => {
  await page.fill('#search', 'inv');
  await button(page, 'invoices').waitFor();
  await see(page, '#keys .foot', 'Last known state as of');
});

scene('no-majority', 'a force-unlock says that it has changed nothing', async page => {
  // The page only has this button if the outage has begun since its last update.
  const { keys } = await (await fetch(`${origin}/no-majority/keys?prefix=sku&last_known=1`, { headers: { Accept: 'application/json' } })).json();
  const [{ key, holders: [{ fence }] }] = keys;
  await changeOverview(page, json => Object.assign(json, { can_operate: true, waiting: keys, findings: [{ id: 'stuck', level: 'warn', text: key, key, fence }] }));
  await button(page, 'Force-unlock…').click();
  await button(page, 'Force-unlock sku-42').click();
  await see(page, '[role=alert]', 'no leader has responded in time, so nothing was changed');
}, fakeTimers);

scene('no-majority', 'reform needs the right names', async page => {
  await see(page, '[role=status]', 'No locks can be granted');
  await button(page, 'Reform…').waitFor();
  await see(page, '#findings', /shop-1 cannot reach any other process.*two holders/);
  await checkFirstScreen(page);
  await inspect(page, 'no-majority');
  await button(page, 'Reform…').click();
  await see(page, 'dialog', 'You confirm that shop-2 and shop-3 are gone for good. All locks will be lost, except detached ones that the witness or a remaining process knows of.');
  await see(page, 'dialog', 'Paused jobs start again, unless');
  assert.match(await page.innerText('dialog'), /shop-1 cannot tell a dead process from a broken network/);
  for (const name of ['shop-2', 'shop-3']) {
    assert.equal(await page.locator('form:invalid').count(), 1);
    await page.getByLabel(`${name} is gone`).check();
  }
  await confirm(page, 'reform', 409, async () => {
    await page.screenshot({ path: 'screenshots/reform-dialog-1280-light.png' });
    await button(page, 'Reform shop').click();
  }, form => form.replace('shop-3', 'shop-9'));
});

scene('no-majority', 'the focus stays in the verdict after Reform', async page => {
  await button(page, 'Reform…').press('Enter');
  for (const name of ['shop-2', 'shop-3']) await page.getByLabel(`${name} is gone`).check();
  await button(page, 'Reform shop').press('Enter');
  await see(page, '#events', 'cluster reformed');
  await button(page, 'Reform…').waitFor({ state: 'detached' });
  if (await page.isVisible('dialog')) await page.keyboard.press('Escape'); // the answer was 202
  await page.waitForSelector('#verdict :focus');
});

scene('postgres', 'the page shows an outage of the database, and its end', async page => {
  await see(page, '#facts', /Witness\s*lease \d+ s of 16 s.*last success/);
  await post('witness/down');
  await see(page, '#findings', /The witness is failing.*not currently accepting connections/);
  await page.screenshot({ path: 'screenshots/postgres-down-1280-light.png' });
  await post('witness/up');
  await page.locator('#facts', { hasText: 'failing' }).waitFor({ state: 'detached' });
  assert.doesNotMatch(await page.innerText('#findings'), /is failing/);
});

scene('postgres', 'a takeover keeps the holder and start of a detached lock, and a cooldown', async page => {
  const row = key => page.locator('#keys tbody', { has: page.getByTitle(key, { exact: true }) });
  const readExport = async () => (await row('export').locator('.holder').innerText()).match(/^(.*) since (?:\d+ \w+ )?(\S+).*Fence\s+(\d+)/s).slice(1);
  await button(page, 'List all keys in use').click();
  for (const key of ['export', 'payout']) await button(page, key).click();
  const [holder, since, fence] = await readExport();
  await row('payout').getByText('Force-unlock…').click();
  await confirm(page, 'unlock', 204, () => button(page, 'Force-unlock payout').click());
  await see(page, '[data-label="Held by"]', 'cooldown');

  await post('take-over');
  await see(page, '#findings', 'A new cluster took over');
  await row('export').getByText(fence).waitFor({ state: 'detached' }); // a restored lock gets a new token
  const [restoredHolder, restoredSince] = await readExport(), time = text => new Date(`1970-01-01T${text}Z`);
  assert.deepEqual([holder, restoredHolder], ['shop-2 (detached)', 'shop-2 (detached)']);
  assert.ok(Math.abs(time(restoredSince) - time(since)) <= 1000, `held since ${restoredSince}, want ${since}`);
  await row('payout').getByText(/cooldown, [5-9] min.* left/).first().waitFor();
  assert.doesNotMatch(await row('payout').innerText(), /Force-unlock|detached/);
  for (const more of await page.locator('#events button').all()) await more.click();
  for (const name of ['shop-2', 'shop-3']) await see(page, '#events li', `${name} failed`);
  await inspect(page, 'postgres-takeover');
});
