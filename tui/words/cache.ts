/** The words about the cache: each node keeps copies of the keys that it was asked for, none of them ever stale. */
import { ConcordError } from '../../protocol/errors.js';
import { placeOf } from '../../protocol/groups.js';
import type { ResultOf } from '../../protocol/operations.js';
import { nodeOfCache } from '../../protocol/services/cache.js';
import { listOf } from '../names.js';
import { answerOf, receipted } from '../session/call.js';
import { clientsBySession } from '../session/sessions.js';
import { type Asked, askMembers, type Question } from '../session/survey.js';
import { PARTIAL_HELP, withSilentNodes } from './partial.js';
import { row } from './row.js';

const key = { name: 'key', kind: 'key', help: 'the name of a value' } as const;
const value = { name: 'value', kind: 'value', help: 'what it shall be' } as const;
const ifVersion = {
  name: 'if-version',
  kind: 'version',
  help: 'only if it has this version; 0: only if there is none',
} as const;

/** The states of a copy, by the letters that stand for them. */
const LETTERS = {
  M: { help: 'newest value, not in the log yet: in the memory of two nodes', effect: 'reads' },
  E: { help: 'the only copy', effect: 'reads' },
  S: { help: 'others may have it too', effect: 'reads' },
  I: { help: 'somebody else wrote it: the next read fetches it', effect: 'reads' },
} as const;
type Letter = keyof typeof LETTERS;

const STATES = Object.entries(LETTERS)
  .map(([letter, { help }]) => `${letter}: ${help}.`)
  .join(' ');

/** How many lines `lines` asks each node for, in the order of their names. */
const LINES_MAX = 500;

/** A line as one node has it. */
type LineOfNode = readonly [key: string, letter: Letter, version: number];

export const CACHE_WORDS = {
  read: row({
    section: 'cache',
    arguments: [key],
    flags: [{ name: 'full', kind: 'switch', help: 'with its version, and how the node had it' }],
    fenced: true,
    effect: 'reads',
    returns: 'the value; with --full {value, version, state, source}',
    help: 'the value of a key, from the cache of a node',
    text: 'A node that has a copy answers at once: a hit. Else it fetches one and keeps it. A key that is not there answers null, and in JSON "found": false.',
    examples: ['read city', 'read city @n2', 'read city --full'],
    shown: 'value',
    async run({ arguments: { key }, flags }, call) {
      const cluster = await call.cluster();
      const { entry, answer } = await receipted(call, (options) => cluster.cache().entry(key, options));
      if (entry === undefined) return { ...answer(null), found: false };
      const { value, version, state, source } = entry;
      return answer(flags.full ? { value, version, state, source } : value);
    },
    values: (result, { full }) => [full ? (result as { readonly value: unknown }).value : result],
    nothing: ({ arguments: { key } }) => `there is no ${key}`,
  }),
  write: row({
    section: 'cache',
    arguments: [key, value],
    flags: [
      ifVersion,
      {
        name: 'durability',
        kind: 'durability',
        help: 'memory: of two nodes, in the log after cache_flush_ms; quorum: in the log at once',
      },
      { name: 'expire', kind: 'span', help: 'it goes by itself after so long' },
    ],
    fenced: true,
    effect: 'changes',
    returns: '{key, version, state, durability}',
    help: 'give a key a value',
    text: 'The copies of all other nodes are stale from then on, and no node answers with one.',
    examples: [
      'write city Oslo',
      'write(city, "Oslo") @n2',
      'write stock {a: 5} --if-version 3',
      'write seat 12 --expire 5m',
    ],
    shown: 'record',
    async run({ arguments: { key, value }, flags }, call) {
      const cluster = await call.cluster();
      const { entry, answer } = await receipted(call, (options) =>
        cluster.cache().set(key, value, {
          ...options,
          ...(flags['if-version'] === undefined ? {} : { ifVersion: flags['if-version'] }),
          ...(flags.durability === undefined ? {} : { durability: flags.durability }),
          ...(flags.expire === undefined ? {} : { expire_ms: flags.expire }),
        }),
      );
      return answer({ key, ...entry });
    },
    said: writtenText,
  }),
  cas: row({
    section: 'cache',
    arguments: [
      key,
      { name: 'old', kind: 'value', help: 'what it has to be; null: not there' },
      { name: 'new', kind: 'value', help: 'what it shall be' },
    ],
    flags: [],
    fenced: true,
    effect: 'changes',
    returns: '{key, version}',
    help: 'give a key a value if it has the one that you think',
    text: 'CONFLICT tells what it is instead; nothing was done then.',
    examples: ['cas seat 11 12', 'cas seat null 11'],
    shown: 'record',
    async run({ arguments: { key, old, new: next } }, call) {
      const cluster = await call.cluster();
      const { entry, answer } = await receipted(call, (options) =>
        cluster.cache().cas(key, old ?? undefined, next, options),
      );
      return answer({ key, version: entry.version });
    },
    said: writtenText,
  }),
  del: row({
    section: 'cache',
    arguments: [key],
    flags: [ifVersion],
    fenced: true,
    effect: 'changes',
    returns: '{key, version}',
    help: 'take a key away',
    text: 'Where there is none nothing is done, and JSON has "found": false.',
    examples: ['del city', 'del city --if-version 3'],
    shown: 'record',
    async run({ arguments: { key }, flags }, call) {
      const cluster = await call.cluster();
      if (!flags['if-version']) {
        const { entry, answer } = await receipted(call, (options) => cluster.cache().entry(key, options));
        if (entry === undefined) return { ...answer({ key, version: 0 }), found: false };
      }
      const { entry, answer } = await receipted(call, (options) =>
        cluster.cache().delete(key, {
          ...options,
          ...(flags['if-version'] === undefined ? {} : { ifVersion: flags['if-version'] }),
        }),
      );
      return answer({ key, version: entry.version });
    },
    said: ({ key }) => `${key} is gone, on all nodes`,
    nothing: ({ arguments: { key } }) => `there was no ${key}`,
  }),
  evict: row({
    section: 'cache',
    arguments: [key],
    flags: [],
    effect: 'changes',
    returns: '{key, state}',
    help: 'have a node give back its copy of a key',
    text: 'Nothing is lost: what the log does not have yet goes there first.',
    examples: ['evict city @n1'],
    shown: 'record',
    async run({ arguments: { key } }, call) {
      const cluster = await call.cluster();
      const receipt = await cluster.admin('evict', { key }, call.asking(call.node));
      return answerOf(receipt, { key, state: receipt.value });
    },
    said: ({ key }, _, node) => `${node} has no copy of ${key}`,
  }),
  lines: row({
    section: 'cache',
    arguments: [
      { name: 'state', kind: 'choice', help: 'only keys that a node has so', optional: true, choices: LETTERS },
    ],
    flags: [],
    effect: 'reads',
    returns: '[{key, group, version, states: {n1: "M", n2: "I"}}]',
    help: 'which node has which keys, and how',
    text: `${STATES} Where a node has more than ${LINES_MAX}, only the first by name are told.`,
    unwell: PARTIAL_HELP,
    examples: ['lines', 'lines M'],
    shown: 'rows',
    async run({ arguments: { state } }, call) {
      const asked = await askMembers(
        call,
        telling('lines', { limit: LINES_MAX, ...(state === undefined ? {} : { state }) }),
      );
      const cluster = await call.cluster();
      return withSilentNodes({ result: linesOf(asked, cluster.groups.length - 1) }, asked);
    },
  }),
  line: row({
    section: 'cache',
    arguments: [key],
    flags: [],
    effect: 'reads',
    returns: '{key, group, owner, backup, sharers, version, waiting, states}',
    help: 'who has a copy of a key, and who waits for it',
    text: `owner: the node whose cache has it alone, backup: the one that answers for it, sharers: those that have copies. A program that keeps lines itself is near:its name. ${STATES}`,
    examples: ['line city'],
    shown: 'record',
    async run({ arguments: { key } }, call) {
      const cluster = await call.cluster();
      const [receipt, asked] = await Promise.all([
        cluster.read('line.find', [], { ...call.asking(undefined), queue: key }),
        askMembers(call, telling('lines', { key, limit: 1 })),
      ]);
      const states = statesOf(asked).get(key)?.states ?? {};
      if (receipt.value === null) return { ...answerOf(receipt, { key, version: 0, states }), found: false };
      const [version, , owner, backup, sharers, waiting] = receipt.value as NonNullable<ResultOf<'line.find'>>;
      const clients = await clientsBySession(call);
      const nameOf = (session: number) => {
        const client = clients.get(session) ?? `session ${session}`;
        return nodeOfCache(client) ?? client;
      };
      return answerOf(receipt, {
        key,
        group: receipt.group,
        owner: owner === 0 ? null : nameOf(owner),
        backup: backup === 0 ? null : nameOf(backup),
        sharers: sharers.map(nameOf).sort(),
        version,
        waiting,
        states,
      });
    },
    said({ key, states }) {
      const copies = Object.entries(states).map(([node, letter]) => `${letter} on ${node}`);
      return copies.length === 0 ? `no node has a copy of ${key}` : `${key} is ${listOf(copies)}`;
    },
    nothing: ({ arguments: { key } }) => `there is no ${key}`,
  }),
  cache: row({
    section: 'cache',
    arguments: [
      {
        name: 'action',
        kind: 'choice',
        help: 'what to do with the caches',
        optional: true,
        choices: {
          flush: { help: 'have what is only in memory written to the log', effect: 'changes' },
          policy: { help: 'lru or sieve: what goes first when a cache is full', effect: 'changes' },
          capacity: { help: 'keys that each cache may hold', effect: 'changes' },
        },
      },
      { name: 'value', kind: 'text', help: 'a key to flush, a policy, a number', optional: true },
    ],
    flags: [],
    effect: 'reads',
    returns: '[{node, hits, misses, invalidations, lines, dirty, backup}]',
    help: 'how the caches of the nodes do',
    text: 'dirty: keys whose newest value is not in the log yet. backup: the node that has them in memory too. Settings last until the node ends.',
    unwell: PARTIAL_HELP,
    examples: ['cache', 'cache flush', 'cache capacity 1000 @n1'],
    shown: 'rows',
    async run({ arguments: { action, value } }, call) {
      const order = orderOf(action, value);
      if (call.namedNode !== undefined) {
        const cluster = await call.cluster();
        const receipt = await cluster.admin('cache', order, call.asking(call.namedNode));
        return answerOf(receipt, [countsOf(receipt.node, receipt.value)]);
      }
      const asked = await askMembers(call, telling('cache', order));
      const result = asked.flatMap(({ id, answer }) => (answer instanceof ConcordError ? [] : [countsOf(id, answer)]));
      return withSilentNodes({ result }, asked);
    },
  }),
} as const;

function writtenText(_: unknown, __: unknown, node: string | null): string {
  return `written on ${node}; a copy anywhere else is stale now`;
}

/** Asks a node about its own cache. */
function telling(word: string, argument: unknown): Question {
  return async (cluster, options) => (await cluster.admin(word, argument, options)).value;
}

/** The row of a node in `cache`. */
function countsOf(node: string, told: unknown): object {
  const { hits, misses, invalidations, lines, dirty, backup } = told as Readonly<Record<string, unknown>>;
  return { node, hits, misses, invalidations, lines, dirty, backup: backup || null };
}

function orderOf(action: string | undefined, value: string | undefined): Readonly<Record<string, unknown>> {
  switch (action) {
    case 'flush':
      return { flush: value ?? true };
    case 'policy':
      if (value !== 'lru' && value !== 'sieve')
        throw new ConcordError('USAGE', 'cache policy lru, or cache policy sieve');
      return { policy: value };
    case 'capacity':
      if (!/^[1-9]\d{0,8}$/.test(value ?? ''))
        throw new ConcordError('USAGE', 'cache capacity n: expected a number of keys from 1 to 999999999');
      return { capacity: Number(value) };
    default:
      return {};
  }
}

interface Known {
  version: number;
  readonly states: Record<string, Letter>;
}

/** The lines of all nodes, by key. */
function statesOf(asked: readonly Asked[]): Map<string, Known> {
  const lines = new Map<string, Known>();
  for (const { id, answer } of asked) {
    if (answer instanceof ConcordError) continue;
    for (const [name, letter, version] of answer as readonly LineOfNode[]) {
      const line = lines.get(name) ?? { version, states: {} };
      line.version = Math.max(line.version, version);
      line.states[id] = letter;
      lines.set(name, line);
    }
  }
  return lines;
}

function linesOf(asked: readonly Asked[], shards: number): object[] {
  // A node that told as many lines as it may can have others behind the last. So nothing behind that key is complete.
  const [end] = asked
    .flatMap(({ answer }) => {
      const lines = answer instanceof ConcordError ? [] : (answer as readonly LineOfNode[]);
      return lines.length < LINES_MAX ? [] : lines.slice(-1).map(([name]) => name);
    })
    .sort();
  return [...statesOf(asked)]
    .filter(([name]) => end === undefined || name <= end)
    .sort(([a], [b]) => (a < b ? -1 : 1))
    .map(([name, line]) => ({ key: name, group: placeOf('line.find', name, shards).group, ...line }));
}
