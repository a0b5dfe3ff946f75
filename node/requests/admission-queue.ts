/**
 * The commands that wait for space in the log of one Raft group. Each connection keeps its order, and the connections
 * share the log equally by bytes (weighted fair queueing). A connection that sends little, such as a worker's, is thus
 * served next, however much the others have queued.
 */

export interface QueuedCommand {
  readonly client: { readonly number: number };
  readonly bytes: Buffer;
}

/**
 * `admitted`: the command has used its connection's turn. `dropped`: it has ended without using the log's space.
 * `blocked`: it must wait for something else, and stays first among its connection's commands until `unblock`.
 */
export type Turn = 'admitted' | 'dropped' | 'blocked';

/** The commands of one connection. Never empty. */
interface Flow<C> {
  /** `admittedBefore` is the value of `#admittedBytes` when the command arrived. */
  readonly entries: { readonly command: C; readonly admittedBefore: number }[];
  /** The value of `#served` at which the first command has earned its turn. */
  due: number;
}

export class AdmissionQueue<C extends QueuedCommand> {
  #size = 0;
  readonly #flows = new Map<number, Flow<C>>();
  /** Sorted by `due`, with the next flow last. */
  #ready: Flow<C>[] = [];
  #blocked: Flow<C>[] = [];
  /** The bytes that a connection would have been served if it had always had commands here. */
  #served = 0;
  #admittedBytes = 0;

  get size(): number {
    return this.#size;
  }

  get hasBlocked(): boolean {
    return this.#blocked.length > 0;
  }

  /** True if a new command of `client` would have to wait for a command in this queue. */
  precedes(client: QueuedCommand['client']): boolean {
    return this.#size > 0 && (this.#ready.length > 0 || this.#flows.has(client.number));
  }

  /** `end` is 'front' for a command that arrived before the connection's waiting commands. */
  add(command: C, end: 'front' | 'back' = 'back'): void {
    this.#size++;
    const entry = { command, admittedBefore: this.#admittedBytes };
    const known = this.#flows.get(command.client.number);
    if (known !== undefined) {
      if (end === 'front') known.entries.unshift(entry);
      else known.entries.push(entry);
      return;
    }
    const flow = { entries: [entry], due: 0 };
    this.#flows.set(command.client.number, flow);
    this.#schedule(flow, this.#served);
  }

  /** Passes the next command to `admit`, with the bytes admitted since it arrived. Returns false if none is ready. */
  serveNext(admit: (command: C, waitedBytes: number) => Turn): boolean {
    const flow = this.#ready.pop();
    const entry = flow?.entries.shift();
    if (flow === undefined || entry === undefined) return false;
    const { command, admittedBefore } = entry;
    const start = flow.due - command.bytes.length;
    const turn = admit(command, this.#admittedBytes - admittedBefore);
    if (turn === 'blocked') {
      flow.entries.unshift(entry);
      this.#blocked.push(flow);
      return true;
    }
    this.#size--;
    if (turn === 'admitted') {
      this.#admittedBytes += command.bytes.length;
      this.#served = Math.max(start, this.#served + command.bytes.length / (this.#ready.length + 1));
    }
    if (flow.entries.length === 0) this.#flows.delete(command.client.number);
    else this.#schedule(flow, turn === 'admitted' ? flow.due : start);
    return true;
  }

  unblock(): void {
    for (const flow of this.#blocked.splice(0)) this.#schedule(flow, this.#served);
  }

  /** Removes and returns the commands of a connection. */
  removeAll({ number }: QueuedCommand['client']): C[] {
    const flow = this.#flows.get(number);
    if (flow === undefined) return [];
    this.#flows.delete(number);
    this.#ready = this.#ready.filter((other) => other !== flow);
    this.#blocked = this.#blocked.filter((other) => other !== flow);
    this.#size -= flow.entries.length;
    return flow.entries.map(({ command }) => command);
  }

  #schedule(flow: Flow<C>, start: number): void {
    flow.due = start + (flow.entries[0]?.command.bytes.length ?? 0);
    let [low, high] = [0, this.#ready.length];
    while (low < high) {
      const middle = (low + high) >> 1;
      if ((this.#ready[middle] as Flow<C>).due > flow.due) low = middle + 1;
      else high = middle;
    }
    this.#ready.splice(low, 0, flow);
  }
}
