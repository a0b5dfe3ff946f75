/** Sessions: what a client has at the cluster, and with which all goes that it holds. Opened and ended by entries of `c`. */
import { identifier, ranged } from '../bounds.js';
import { flag, list, named, text, tuple, u32, u53 } from '../fields.js';
import { LIMITS } from '../limits.js';
import { counter, limited } from '../metric.js';
import { NOTHING, OPERATE, READ_ALL } from '../rights.js';
import { nodeOfCache } from './cache.js';
import { command, limit, read } from './service.js';
import { durationText } from './text.js';

const limits = {
  sessions_max: limit(100_000, 'Open sessions of a cluster.'),
  session_rows_max: limit(1000, 'Rows of one answer to `session.list`, and to the admin word `sessions`.'),
};

const client = text(LIMITS.name_length_max);
const session = named('session', u53);

/** What the `session.open` of a cache is about, as its envelope names it. */
export const OF_CACHE = 'cache';

export const SESSIONS = {
  home: 'c',
  limits,
  metrics: {
    sessions: limited('sessions', ['group'], 'Open sessions of the cluster.'),
    sessions_expired_total: counter(
      'sessions',
      [],
      'Sessions whose end this node has proposed because they were silent for too long.',
    ),
  },
  operations: {
    'session.open': command(1, {
      since: 1,
      // Nodes keep each other's newest values: nobody else may pass for the cache of one.
      needs: ([name], of) => (of === OF_CACHE && nodeOfCache(name) !== undefined ? OPERATE : NOTHING),
      argument: tuple(client, ranged('ttl_ms', u32, LIMITS.ttl_ms_min, LIMITS.ttl_ms_max)),
      takes: 'open takes the name of a client and a TTL in milliseconds',
      result: session,
      meaning:
        '`[name of the client, TTL in ms]` -> id of the session. The name is not empty and without control characters, the TTL is 1,000 to 3,600,000. Sent with session 0 and lane 0. The cache of a node says so by the name `cache` in the envelope.',
      text: ([name, ttl_ms]) => `open session ${name} ${durationText(ttl_ms)}`,
    }),
    'session.close': command(2, {
      since: 1,
      needs: ([session]) => [{ session }],
      argument: tuple(identifier('session', u53)),
      takes: 'close takes the id of a session',
      result: flag,
      meaning: "`[session]`: ends it, the sender's own or another. False when it had ended before.",
      text: ([id]) => `close session ${id}`,
    }),
    'session.list': read(5, {
      since: 1,
      needs: READ_ALL,
      argument: tuple(),
      takes: 'list takes no argument',
      result: list(
        tuple(session, named('client', client), named('ttl_ms', u53), named('opened', u53)),
        limits.session_rows_max.value,
      ),
      meaning: '`[]`: the open sessions by id, each with the index of the entry that opened it.',
      text: () => 'session.list',
    }),
  },
} as const;
