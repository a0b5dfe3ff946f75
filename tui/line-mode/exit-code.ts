/** The exit codes of `concord`. */
import type { Reply } from '../commands/runtime/reply.js';

/** If several commands run, the highest exit code wins, so that other failures never hide an unknown outcome. */
export const EXIT = { ok: 0, failed: 1, usage: 2, unreachable: 3, unknown: 4, interrupted: 130 } as const;

export function exitCodeOf(reply: Reply): number {
  const { error } = reply;
  if (error === null) return reply.unwell ? EXIT.failed : EXIT.ok;
  if (!error.definite) return EXIT.unknown;
  switch (error.code) {
    case 'USAGE':
    case 'UNKNOWN_WORD':
    case 'BAD_CONFIG':
    case 'CONFIRM':
      return EXIT.usage;
    case 'UNREACHABLE':
    case 'START_FAILED':
    case 'PORT_TAKEN':
      return EXIT.unreachable;
    default:
      return EXIT.failed;
  }
}
