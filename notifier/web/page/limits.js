// The view of limits, accounts and locks, and the banners of those that make activities wait.
import { $, element, update } from './dom.js';
import { address, addressOfLimit, duration, moment, now, parameters } from './words.js';

const kinds = { queue: 'task queue', limit: 'limit', account: 'account', lock: 'lock' };

/** By the server's state of a limit: its badge, and what a sentence says. */
const states = {
  no_workers: ['No workers', 'has no workers'],
  operator: ['Paused', 'is paused'],
  backoff: ['Backoff', 'is in backoff'],
  budget: ['Out of tokens', 'is out of tokens'],
  provider: ['Used up', 'is used up'],
  full: ['Full', 'is full'],
  queued: ['Queue', 'has a queue'],
};

const number = n => n.toLocaleString('en');
const compact = n => n.toLocaleString('en', { notation: 'compact' }).replace('K', 'k').replace('-', '−');
const since = time => duration(now() - Date.parse(time), true);
const left = until => duration(Date.parse(until) - now(), true);
const end = until => `for another ${left(until)}`;
const keyOf = ({ kind, name }) => `${kind}:${name}`;
const noun = ({ kind }) => kind === 'account' ? 'Account' : 'Limit';
const holdsBack = ({ state, waiting, unused }) => Boolean(state) && !unused && (state !== 'no_workers' || waiting > 0);

function waiting({ waiting: count, lacks_backlog: lacksBacklog }) {
  if (!lacksBacklog) return number(count);
  return count ? `at least ${number(count)}` : 'unknown';
}

/** What follows "is paused" or "is full" in a sentence. */
function circumstances({ state, until, pause, cause, last_seen: lastSeen, in_use: inUse, permits }) {
  if (state === 'no_workers') return `, the last was seen ${since(lastSeen)} ago`;
  if (state === 'operator') return ` by ${pause.by}` + (until ? ` ${end(until)}` : '');
  if (state === 'provider') return ` (${cause})`;
  if (state === 'backoff' && cause) return ` ${end(until)} (${cause})`;
  if (state === 'full' || state === 'queued') return ` (${number(inUse)} of ${number(permits)} in use)`;
  return until ? ` ${end(until)}` : '';
}

/** The contents of the banners. */
export function banners(parts) {
  const { limits = [], more } = parts.get('banners') ?? {};
  return limits.map((limit, i) => [
    element('a', { href: addressOfLimit(keyOf(limit)) },
      noun(limit), ' ', element('b', {}, element('bdi', {}, limit.name)), ' ', states[limit.state][1]),
    circumstances(limit),
    limit.waiting > 0 && `: ${waiting(limit)} waiting`,
    limit.drain && `, drains in ${limit.drain}`,
    '. ',
    more && i === limits.length - 1 && element('a', { href: addressOfLimit('') }, `${more} more`),
  ]);
}

/** @param {Map<string, object>} parts of the server's list */
export function show(parts) {
  const state = parts.get('limits');
  if (!state) return update($('limit-rows'), element('p', {}, 'Loading…'));
  const rowsOf = ({ ids }) => ids.map(key => parts.get(`limit ${key}`));
  const section = (key, titles, rows, { more }, empty) => [
    rows.length > 0 && element('div', { 'data-key': key, class: `sheet ${key}` },
      element('div', { class: 'titles', 'aria-hidden': 'true' }, titles.map(title => element('span', {}, title))), rows.map(row)),
    !rows.length && element('p', { 'data-key': key }, empty),
    more > 0 && element('p', {}, `${number(more)} more are not shown.`),
  ];
  const limits = rowsOf(state.limits);
  update($('limits-headline'), headline(limits));
  update($('limit-rows'),
    'limits' in document.documentElement.dataset && section('of-limits',
      ['Limit', 'State', 'Permits in use', 'Tokens left', 'Waiting', 'Oldest', 'Rate', 'Backlog'], limits, state.limits, whyNoLimits(state)),
    state.partial && element('p', { 'data-key': 'partial' }, state.failed
      ? 'Some limits may be missing, because a scan of Redis has failed. The command temporal-redis limits shows why.'
      : 'Some limits may be missing until a scan of Redis has finished, such as those that only sleeping workflows hold.'),
    section('of-locks', ['Lock', 'Held by', 'Waiting', 'Oldest'], rowsOf(state.locks), state.locks,
      'No task waits for a lock. The command temporal-redis locks lists all held locks.'));
  reveal();
}

function headline(limits) {
  if (!limits.length) return '';
  const holding = limits.filter(holdsBack).length;
  const total = { waiting: limits.reduce((sum, limit) => sum + limit.waiting, 0), lacks_backlog: limits.some(limit => limit.lacks_backlog) };
  if (!holding) return 'No limit holds work back';
  const counted = `${holding} of ${limits.length} ${limits.length === 1 ? 'limit' : 'limits'} ${holding === 1 ? 'holds' : 'hold'} work back`;
  return total.waiting ? `${counted}: ${waiting(total)} waiting` : counted;
}

function whyNoLimits({ loaded, failed, partial }) {
  if (failed) return 'The limits cannot be read from Redis. Retrying; the command temporal-redis limits shows why.';
  return loaded && !partial ? 'No limit is in use.' : 'Loading…';
}

// ---- A row

/** The address after a click on the summary of a row. One row is open at a time. */
export function toggled(target) {
  const { key } = target.closest('article').dataset;
  return addressOfLimit(key === parameters().get('open') ? '' : key);
}

let revealed = null; // the key of the open row that was last scrolled into view

function reveal() {
  const open = $('limit-rows').querySelector('article.open');
  if (open && open.dataset.key !== revealed) open.scrollIntoView({ block: 'nearest' });
  revealed = open?.dataset.key;
}

function row(limit) {
  const key = keyOf(limit);
  const open = key === parameters().get('open');
  const tone = holdsBack(limit) ? (limit.stopped ? 'stopped' : 'busy') : 'calm';
  const cell = (name, ...content) => element('span', { class: name }, ...content);
  const isLock = limit.kind === 'lock';
  return element('article', { 'data-key': key, class: `${tone} ${open ? 'open' : ''}` },
    element('button', { type: 'button', class: 'summary', 'aria-expanded': String(open) },
      cell('name', element('b', { title: limit.name }, element('bdi', {}, limit.name)), !isLock && element('small', {}, kinds[limit.kind])),
      isLock && cell('holder', element('bdi', {}, limit.holders?.workflows?.[0].workflow_id ?? 'another workflow or program')),
      !isLock && [cell('state', ...badges(limit)), cell('permits', permitGauge(limit)), cell('tokens', tokenGauge(limit))],
      cell('count', limit.waiting > 0 && element('b', {}, number(limit.waiting), limit.lacks_backlog && '+'),
        !limit.waiting && element('small', {}, limit.lacks_backlog ? '?' : '0')),
      cell('oldest', limit.waits_since && since(limit.waits_since)),
      !isLock && [cell('rate', limit.starts && [number(limit.starts), element('small', {}, '/min')]), cell('drain', outlook(limit))]),
    open && details(limit));
}

function badges({ state, unused, warnings, permits_override: permits, tokens_override: tokens }) {
  return [
    state && element('span', { class: 'pill' }, states[state][0]),
    warnings && element('span', { class: 'pill warning' }, 'Check workers'),
    !warnings && (permits || tokens) && element('small', {}, 'overridden'),
    unused && state !== 'no_workers' && element('small', {}, 'not in use'),
  ];
}

/** A bar that is filled to a share of 1, in so many steps if they are few. */
function gauge({ share, steps, label, tone = '' }, ...text) {
  const filled = Math.min(Math.max(share, 0), 1);
  const attributes = {
    class: `gauge ${tone} ${steps <= 20 ? 'steps' : ''}`, role: 'img', 'aria-label': label, title: label,
    style: { '--filled': `${(100 * filled).toFixed(1)}%`, '--steps': steps ?? 1 },
  };
  return [element('span', attributes), element('span', { class: 'figure' }, ...text)];
}

function permitGauge({ kind, in_use: inUse, permits, buckets = [] }) {
  if (kind === 'account') return requestsLeft(buckets);
  if (!permits) return inUse > 0 && number(inUse);
  const label = `${inUse} of ${permits} permits in use`;
  return gauge({ share: inUse / permits, steps: permits, label }, number(inUse), element('small', {}, ` / ${number(permits)}`));
}

const countsRequests = ({ name }) => name.includes('requests');

/** Of an account's buckets of requests, the one with the fewest. */
function requestsLeft(buckets) {
  const [fewest] = buckets.filter(countsRequests).toSorted((a, b) => a.left - b.left);
  return fewest && element('small', {}, `${compact(Math.max(fewest.left, 0))} requests left`, fewest.resets_at && `, reset in ${left(fewest.resets_at)}`);
}

/** Of an account's buckets of tokens, the emptiest. */
function tokenGauge({ buckets = [] }) {
  const [emptiest] = buckets.filter(bucket => !countsRequests(bucket)).toSorted((a, b) => a.left / a.size - b.left / b.size);
  return emptiest && bucketGauge(emptiest, compact(emptiest.left));
}

function bucketGauge({ name, left: rest, size }, ...text) {
  return gauge({ share: rest / size, label: `${number(rest)} of ${number(size)} ${name} left`, tone: rest < 0 ? 'debt' : 'supply' }, ...text);
}

/** When the backlog will be gone, or move again. */
function outlook({ state, stopped, until, drain, grows, unused, waiting: count }) {
  const said = (words, time) => [element('small', {}, words, ' '), element('b', {}, time)];
  if (until) return said('resumes in', left(until));
  if (stopped) return !unused && (count > 0 || state !== 'no_workers') && element('b', {}, 'stopped');
  return drain && said(grows ? 'grows,' : 'drains in', drain);
}

// ---- An open row

function details(limit) {
  const { kind, buckets = [], warnings = [], command } = limit;
  const wasCopied = command === copied.command && now() < copied.until;
  const sentences = [cause(limit), forecast(limit)].filter(Boolean).join(' ');
  return element('div', { class: 'details' },
    sentences && element('p', { class: 'story' }, sentences),
    warnings.map(warning => element('p', { class: 'failure' }, warning)),
    change(limit.pause, () => 'Paused'),
    change(limit.permits_override, override('Concurrency')),
    change(limit.tokens_override, override('Tokens per minute')),
    element('div', { 'data-key': 'columns', class: 'columns' },
      users('Waiting', limit.waiters, 'in workflows that are not shown, or publish no events'),
      users('Held by', limit.holders, kind === 'queue' ? 'by polls, or by workflows that are not shown' : 'by another workflow or program'),
      buckets.length > 0 && element('div', { 'data-key': 'buckets' }, element('h3', {}, 'Left'), buckets.map(bucketLine))),
    command && element('div', { 'data-key': 'command', class: 'command' }, element('code', {}, command),
      element('button', { type: 'button', 'aria-live': 'polite' }, wasCopied ? copied.word : 'Copy')));
}

function cause(limit) {
  return limit.state && `${noun(limit)} ${limit.name} ${states[limit.state][1]}${circumstances(limit)}.`;
}

function forecast({ state, stopped, unused, until, waiting: count, lacks_backlog: lacksBacklog, starts, arrivals, drain, grows }) {
  if (state === 'no_workers') return 'Nothing starts until a worker of the task queue runs.';
  if (unused) return 'No worker uses this name, and nothing waits for it. Check its spelling.';
  if (stopped) return until ? 'Nothing starts until then.' : 'Nothing starts until an operator resumes it.';
  if (lacksBacklog) return 'Without Temporal\'s backlog, only the tasks with events are counted.';
  if (!drain) return count > 0 && state && 'Too few activities have started lately to tell when the backlog will drain.';
  if (grows) return `The backlog grows: ${number(arrivals)} arrive in a minute, and ${number(starts)} start. It needs ${drain} to drain.`;
  const rates = starts ? `At ${number(starts)} starts${arrivals ? ` and ${number(arrivals)} arrivals` : ''} a minute, the` : 'The';
  return `${rates} backlog drains in ${drain}.`;
}

const override = what => ({ value, base }) => `${what} set to ${number(value)}` + (base ? ` (${number(base)} in the code)` : '');

/** What an operator has set. */
function change(set, describe) {
  return set && element('p', { class: 'notice' }, `${describe(set)} by ${set.by} at `, moment(set.at), set.until && `, ${end(set.until)}`,
    set.then && `, then ${set.then.value ? number(set.then.value) : 'paused'} again`, '.');
}

function bucketLine(bucket) {
  const refill = bucket.per_minute ? `, refills ${compact(bucket.per_minute)}/min` : '';
  const returns = bucket.resets_at ? `, resets in ${left(bucket.resets_at)}` : refill;
  return element('p', { class: 'bucket' }, element('span', {}, bucket.name),
    bucketGauge(bucket, compact(bucket.left), element('small', {}, ` / ${compact(bucket.size)}${returns}`)));
}

function users(title, { workflows = [], others = 0 } = {}, whose) {
  const total = workflows.reduce((sum, { count }) => sum + count, others);
  return total > 0 && element('div', { 'data-key': title }, element('h3', {}, title),
    workflows.map(({ workflow_id: id, count, tasks = [], since: first }) => element('p', { 'data-key': id, class: 'user' },
      element('a', { href: address({ workflow: id, view: '', open: '' }), title: id }, element('bdi', {}, id)),
      gauge({ share: count / total, label: `${count} of ${total}` }, number(count)),
      element('small', { title: tasks.join(', ') }, first && since(first), tasks.length > 0 && ` · ${tasks.join(', ')}`))),
    others > 0 && element('p', {}, element('small', {}, `${number(others)} ${whose}`)));
}

let copied = {}; // the last command, and what its button says until when

/** Copies the command beside a button. Without HTTPS a page has no clipboard, so it selects the command and copies that. */
export async function copy(button) {
  const code = button.previousSibling;
  const command = code.textContent;
  getSelection().selectAllChildren(code);
  const done = await navigator.clipboard?.writeText(command).then(() => true, () => false) || document.execCommand('copy');
  copied = { command, word: done ? 'Copied' : 'Selected', until: now() + 2000 };
}
