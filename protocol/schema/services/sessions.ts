/** Declares sessions: the leases that own everything a client holds. The coordination group `c` opens and ends them. */

import { flag, list, named, text, tuple, u32, u53 } from '../../encoding/fields.js';
import { LIMITS } from '../../limits.js';
import { identifier, ranged } from '../primitives/bounds.js';
import { counter, limitedGauge } from '../primitives/metric.js';
import { param, params } from '../primitives/params.js';
import { NO_PERMISSION, OPERATE_ACCESS, READ_ALL_ACCESS } from '../primitives/permissions.js';
import { nodeOfCache } from './cache.js';
import { formatExactMs } from './command-format.js';
import { command, limit, read } from './service.js';

const limits = {
  sessions_max: limit(100_000, 'Open sessions in a cluster.'),
  host_length_max: limit(64, 'Length of the host name that a session reports. The client library truncates it.'),
  session_rows_max: limit(1000, 'Rows in one response to `session.list` or to the admin request `sessions`.'),
};

const client = text(LIMITS.name_length_max);
const session = named('session', u53);

const HOST = param(
  'host',
  text(limits.host_length_max.value),
  'the host name of the client, which nodes cannot verify',
);
const PID = param('pid', identifier('pid', u32), 'the process ID of the client, which nodes cannot verify');
export const SESSION_PROCESS = params(param('session', session, 'the ID of the session'), HOST, PID);
export const OPEN_SESSION_PARAMS = params(
  param('client', client, 'the name of the client'),
  param('ttl_ms', ranged('ttl_ms', u32, LIMITS.ttl_ms_min, LIMITS.ttl_ms_max), 'the time to live of the session'),
  { ...HOST, default: '', since: 9 },
  { ...PID, default: 0, since: 9 },
);

/** A cache sets this `name` in the envelope of its `session.open`, to identify itself as a cache. */
export const CACHE_SESSION_MARKER = 'cache';

export const SESSION_SERVICE = {
  home: 'c',
  limits,
  metrics: {
    sessions: limitedGauge('sessions', ['group'], 'Open sessions in the cluster.'),
    sessions_expired_total: counter(
      'sessions',
      [],
      'Sessions whose expiry this node proposed because no keepalive arrived within their TTL.',
    ),
  },
  operations: {
    'session.open': command(1, {
      isHousekeeping: true,
      audit: 'if forbidden',
      since: 1,
      // Node caches hold each other's unflushed writes, so an ordinary client must not impersonate a node's cache.
      needs: ({ client }, marker) =>
        marker === CACHE_SESSION_MARKER && nodeOfCache(client) !== undefined ? OPERATE_ACCESS : NO_PERMISSION,
      argument: OPEN_SESSION_PARAMS,
      result: session,
      description:
        'Opens a session: the lease under which a client sends commands and holds locks and messages. Result: the session ID. The client name must not be empty, and neither it nor the host name can contain control characters. Set `session` and `lane` to 0 in the envelope. The cache of a node identifies itself by setting `name` in the envelope to `cache`.',
      text: ({ client, ttl_ms }) => `open session ${client} ${formatExactMs(ttl_ms)}`,
    }),
    'session.close': command(2, {
      isHousekeeping: true,
      audit: 'always',
      since: 1,
      needs: ({ session }) => [{ session }],
      argument: params(param('session', identifier('session', u53), 'the ID of the session')),
      result: flag,
      description:
        "Ends a session, which need not be the sender's own. Result: false if the session had already ended.",
      text: ({ session }) => `close session ${session}`,
    }),
    'session.list': read(5, {
      isHousekeeping: true,
      since: 1,
      needs: READ_ALL_ACCESS,
      argument: params(),
      result: list(
        tuple(session, named('client', client), named('ttl_ms', u53), named('opened', u53)),
        limits.session_rows_max.value,
      ),
      description:
        'Lists the open sessions in ID order. Result: one row `[session ID, client name, ttl_ms, opened]` per session. `opened` is the index of the log entry that opened the session.',
      text: () => 'session.list',
    }),
  },
} as const;
