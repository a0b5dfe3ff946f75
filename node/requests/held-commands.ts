/**
 * Holds the unsequenced commands of each session on the leader, so that they share a log entry with the session's next
 * command. They only confirm deliveries, and no caller waits for them.
 */

/** The longest time that a command is held if its session sends no other command, in ms. */
const HOLD_MS = 50;
/** Limits the commands that share a log entry, so that the entry fits a frame even with the largest next command. */
const LIST_BYTES_MAX = 8 << 10;
const TOTAL_BYTES_MAX = 4 << 20;

export interface HoldableCommand {
  readonly client: { readonly number: number };
  readonly session: number;
  readonly replica: { readonly raft: { readonly id: string } };
  readonly bytes: Buffer;
  /** Arrival time, in monotonic ms. */
  readonly arrivedAt: number;
}

/** The commands of one session in one Raft group from one connection, in order of arrival. */
interface HeldList<C> {
  readonly first: C;
  readonly commands: C[];
  bytes: number;
}

export class HeldCommands<C extends HoldableCommand> {
  /** The oldest list comes first. */
  readonly #lists = new Map<string, HeldList<C>>();
  #bytes = 0;

  get bytes(): number {
    return this.#bytes;
  }

  /** Returns false, and does not hold the command, if a limit is reached. */
  tryHold(command: C): boolean {
    const key = keyOf(command);
    const { length } = command.bytes;
    const list = this.#lists.get(key) ?? { first: command, commands: [], bytes: 0 };
    if (list.bytes + length > LIST_BYTES_MAX || this.#bytes + length > TOTAL_BYTES_MAX) return false;
    // Copy the bytes, because they are a slice of the socket's read buffer.
    list.commands.push({ ...command, bytes: Buffer.from(command.bytes) });
    list.bytes += length;
    this.#bytes += length;
    this.#lists.set(key, list);
    return true;
  }

  /** Removes and returns the commands that can share a log entry with `command`, in order of arrival. */
  takeAll(command: C): C[] | undefined {
    if (this.#lists.size === 0) return undefined;
    const key = keyOf(command);
    const list = this.#lists.get(key);
    if (list === undefined) return undefined;
    this.#lists.delete(key);
    this.#bytes -= list.bytes;
    return list.commands;
  }

  /** Removes and returns the newest command that can share a log entry with `command`. */
  takeLast(command: C): C | undefined {
    const key = keyOf(command);
    const list = this.#lists.get(key);
    const last = list?.commands.pop();
    if (list === undefined || last === undefined) return undefined;
    list.bytes -= last.bytes.length;
    this.#bytes -= last.bytes.length;
    if (list.commands.length === 0) this.#lists.delete(key);
    return last;
  }

  /** Returns the first command of each list that has been held for `HOLD_MS`. */
  firstCommandsDue(now: number): C[] {
    const due: C[] = [];
    for (const { first } of this.#lists.values()) {
      if (first.arrivedAt + HOLD_MS > now) break;
      due.push(first);
    }
    return due;
  }

  /** Returns the first command of each list that arrived on a connection. */
  firstCommandsFrom({ number }: HoldableCommand['client']): C[] {
    return [...this.#lists.values()].flatMap(({ first }) => (first.client.number === number ? [first] : []));
  }

  /** The monotonic time in ms at which the oldest command is due, or Infinity. */
  deadline(): number {
    for (const { first } of this.#lists.values()) return first.arrivedAt + HOLD_MS;
    return Number.POSITIVE_INFINITY;
  }
}

/** Includes the connection, so that the leader's check of a session's owner covers all commands of a log entry. */
function keyOf({ client, session, replica }: HoldableCommand): string {
  return `${client.number} ${session} ${replica.raft.id}`;
}
