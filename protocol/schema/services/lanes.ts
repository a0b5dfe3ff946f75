/** Declares lanes: the sequence numbers and cached responses that deduplicate a session's commands in a Raft group. */

import { any, list, named, u53 } from '../../encoding/fields.js';
import { LIMITS } from '../../limits.js';
import { identifier } from '../primitives/bounds.js';
import { limitedGauge } from '../primitives/metric.js';
import { nil } from '../primitives/nil.js';
import { param, params } from '../primitives/params.js';
import { NO_PERMISSION } from '../primitives/permissions.js';
import { formatCounted } from './command-format.js';
import { command, limit } from './service.js';

const SHOWN_SEQUENCE_NUMBERS_MAX = 16;

export const LANE_SERVICE = {
  home: 'any',
  limits: {
    lanes_max: limit(
      200_000,
      'Sessions that have run a command in one Raft group, including recently ended sessions. At the limit: `RETRY`.',
    ),
    lane_bytes_max: limit(
      512 << 20,
      'Total size of the unconfirmed replies and outcomes of all sessions in one Raft group. At the limit: `WINDOW_FULL`.',
    ),
    session_bytes_max: limit(
      16 << 20,
      'Total size of the unconfirmed replies and outcomes of one session in one Raft group.',
    ),
  },
  metrics: {
    lanes: limitedGauge('lanes', ['group'], 'Sessions that have run a command in the Raft group.'),
    lane_bytes: limitedGauge(
      'bytes',
      ['group'],
      'Total size of the responses that the Raft group caches for deduplication until their sessions confirm them.',
    ),
  },
  operations: {
    'lane.void': command(3, {
      isHousekeeping: true,
      since: 1,
      needs: NO_PERMISSION,
      argument: params(),
      ignoresArgument: true,
      result: named('the reply of the cancelled command', any),
      description:
        'Cancels an earlier command of the session. Send it with the sequence number of the command to cancel. Result: if that command was already executed, its cached reply. Otherwise `lane.void` fails with `VOID`.',
      text: (_argument, _name, lane) => `void command ${lane}`,
      summary: (_argument, _name, lane) => `cancel the session's command ${lane}, unless it has finished`,
    }),
    'lane.confirm': command(4, {
      handlesJobs: true,
      isHousekeeping: true,
      since: 1,
      unsequenced: true,
      needs: NO_PERMISSION,
      argument: params(
        param('sequences', list(identifier('number', u53), LIMITS.window_max), 'the sequence numbers of the commands'),
      ),
      result: nil,
      description:
        'Confirms that the client has received the results of commands that had to wait, so that the Raft group can discard its copies. It also confirms the arrival of messages from `queue.take`, `queue.consume` or `queue.work`. Result: nil. It can be sent as an unsequenced command.',
      text: ({ sequences }) => `confirm ${sequences.slice(0, SHOWN_SEQUENCE_NUMBERS_MAX).join(' ')}`,
      summary: ({ sequences }) => `client confirms ${formatCounted(sequences.length, 'response')}`,
    }),
  },
} as const;
