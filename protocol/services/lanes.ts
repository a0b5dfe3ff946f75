/** Lanes: the numbered commands of a session in one group, each of which runs once, and the answers that it has not confirmed. */
import { identifier } from '../bounds.js';
import { any, list, named, tuple, u53 } from '../fields.js';
import { LIMITS } from '../limits.js';
import { limited } from '../metric.js';
import { NOTHING } from '../rights.js';
import { command, limit } from './service.js';

/** `lane.confirm` names the first of so many numbers in the log. */
const SHOWN_MAX = 16;

export const LANES = {
  home: 'any',
  limits: {
    lanes_max: limit(
      200_000,
      'Sessions that have run a command in a group, ended ones among them for a while; then RETRY.',
    ),
    lane_bytes_max: limit(
      512 << 20,
      'Bytes of replies and outcomes that all sessions have not confirmed in a group; then WINDOW_FULL.',
    ),
    session_bytes_max: limit(16 << 20, 'The same of one session.'),
  },
  metrics: {
    lanes: limited('lanes', ['group'], 'Sessions that have run a command in the group.'),
    lane_bytes: limited('bytes', ['group'], 'Replies and outcomes kept until their sessions confirm them.'),
  },
  operations: {
    'lane.void': command(3, {
      since: 1,
      needs: NOTHING,
      argument: tuple(),
      ignoresArgument: true,
      result: named('the reply of the command in whose place it is sent', any),
      meaning: '`[]`. Gives a command up: see lanes.',
      text: (_argument, _name, lane) => `void command ${lane}`,
    }),
    'lane.confirm': command(4, {
      since: 1,
      needs: NOTHING,
      argument: tuple(list(identifier('number', u53), LIMITS.window_max)),
      takes: 'confirm takes lane numbers',
      result: named('nil', any),
      meaning: '`[numbers]`: these outcomes of pending commands have arrived and may be forgotten.',
      text: ([numbers]) => `confirm ${numbers.slice(0, SHOWN_MAX).join(' ')}`,
    }),
  },
} as const;
