/** Decides which of the TUI's queued lines starts next, so that each client's lines run in order. Pure. */
import { clientOf } from '../commands/parser/client-prefix.js';
import { tryParseCommand } from '../commands/parser/index.js';
import { isClientFault } from '../commands/runtime/prompt-clients.js';
import { isMonitoring } from '../commands/runtime/reply-presentation.js';
import type { WaitingLine } from './line-binding.js';

/**
 * How long a typed line follows a command that is not waiting in the cluster. Lines that are typed ahead thus keep their
 * order, but a command without a quorum or of a client that is cut off does not block the others.
 */
export const TYPED_LINE_DELAY_MS = 1000;

export interface PromptActivity {
  /** The clients that are running a command. Undefined stands for the prompt's own session. */
  readonly busy: Iterable<string | undefined>;
  readonly clients: readonly string[];
  /** For how long the newest command that does not wait in the cluster has run; null if there is none. */
  readonly active_ms: number | null;
}

export function findStartable<T extends WaitingLine>(queue: readonly T[], activity: PromptActivity): T | undefined {
  const { clients, active_ms } = activity;
  if (active_ms !== null && active_ms < TYPED_LINE_DELAY_MS) return undefined;
  const blocked = new Set(activity.busy);
  for (const queued of queue) {
    if (queued.heldFor !== undefined) continue;
    if (queued.paste !== undefined) return undefined;
    const client = clientOf(queued.line);
    // Pasted lines run like a piped script, whose result does not depend on time.
    const isDue = active_ms === null || !queued.wasPasted;
    if (isDue && (!blocked.has(client) || (client === undefined && canOvertake(queued, clients)))) return queued;
    blocked.add(client);
  }
  return undefined;
}

function canOvertake({ line, wasPasted }: WaitingLine, clients: readonly string[]): boolean {
  const command = wasPasted && clients.length === 0 ? null : tryParseCommand(line);
  return command !== null && (isClientFault(command, clients) || (!wasPasted && isMonitoring(command)));
}
