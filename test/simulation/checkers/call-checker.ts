/** Checks every call of a simulated client: the outcome must be allowed, on time and consistent with the Raft log. */
import { decodeEntry } from '../../../node/engine/log-entries.js';
import { createCoordinationMachine } from '../../../node/state-machine/create-machines.js';
import type { Cluster } from '../../../protocol/client/types.js';
import { ConcordError } from '../../../protocol/errors.js';
import type { SimulatedCluster } from '../cluster/cluster.js';
import { ALLOWED_ERRORS } from './allowed-errors.js';
import { InvariantViolation } from './invariant-violation.js';

/** Maximum time by which a call may overrun its timeout, as measured by the slowest clock, in ms. */
const TIMEOUT_OVERRUN_MS_MAX = 60;
export const SLOWEST_CLOCK_RATE = 0.95;
/** Outcomes that are allowed even for a call whose timeout outlasts all faults. */
const ALWAYS_ALLOWED_OUTCOMES: ReadonlySet<string> = new Set(['ok', 'SESSION_EXPIRED', 'NO_SPACE']);
/** Describes a client call and the outcomes that are allowed for it. */
export interface CallSpec {
  /** Short description of the call, for the trace and error messages. */
  readonly description: string;
  /** Maximum duration of the call by the client's clock, including wait time, in ms. */
  readonly durationMax_ms: number;
  /** True if the timeout is longer than any fault lasts, so that the call must succeed. */
  readonly mustSucceed: boolean;
  /** Additional error codes that are allowed for this call, even if `mustSucceed` is set. */
  readonly allowedErrors?: ReadonlySet<string>;
}

/** The output of a successful call and, if known, the Raft group and log index that produced it. */
export interface CallResult<T> {
  readonly output: T;
  readonly logPosition?: { readonly group: string; readonly index: number };
}

/** Callbacks that receive the outcome of a call as soon as it ends. */
export interface OutcomeListener<T> {
  ok(output: T): void;
  rejected(code: string): void;
  unknown(code: string): void;
}

/** Runs, counts and checks all client calls of a simulation run. */
export class CallChecker {
  /** Number of calls started. `succeeded` counts those that succeeded. */
  attempted = 0;
  succeeded = 0;
  readonly #cluster: SimulatedCluster;
  /** The highest log index seen in any response, by Raft group. */
  readonly #highestIndexByGroup = new Map<string, number>();
  /** Sessions whose clients learned of their user's committed removal before the leader logged the expiry. */
  readonly #clientByExpiringSession = new Map<number, string>();

  constructor(cluster: SimulatedCluster) {
    this.#cluster = cluster;
  }

  /** Runs and checks a call. Returns 'ok' or the error code. @throws InvariantViolation */
  async call<T>(
    client: Cluster,
    spec: CallSpec,
    run: () => Promise<CallResult<T>>,
    listener: OutcomeListener<T>,
  ): Promise<string> {
    const { time } = this.#cluster;
    const { description, durationMax_ms, mustSucceed, allowedErrors } = spec;
    const name = client.clientId;
    const process = this.#cluster.processOf(name);
    const pausesBefore = process.pauseCount;
    const session = client.session.id;
    const indexesBefore = new Map(this.#highestIndexByGroup);
    const callNumber = this.attempted++;
    const started = time.now();
    this.#cluster.note(`${name} ${callNumber} ${description}`);
    let code = 'ok';
    try {
      const { output, logPosition } = await run();
      if (logPosition !== undefined) this.#checkNotStale(logPosition, indexesBefore, `${name} ${description}`);
      listener.ok(output);
      this.succeeded++;
      this.#cluster.note(`${name} ${callNumber} ${description} -> ${JSON.stringify(output).replace(/\.+/, '')}`);
    } catch (error) {
      if (!(error instanceof ConcordError)) throw error;
      code = error.code;
      if (error.definite) listener.rejected(code);
      else listener.unknown(code);
      this.#cluster.note(`${name} ${callNumber} ${description} -> ${code}${error.definite ? '' : ', outcome unknown'}`);
    }
    if (code !== 'ok' && !ALLOWED_ERRORS.has(code) && !allowedErrors?.has(code))
      throw new InvariantViolation(`${name} received unexpected error ${code} for ${description}`);
    if (mustSucceed && !ALWAYS_ALLOWED_OUTCOMES.has(code) && !allowedErrors?.has(code))
      throw new InvariantViolation(
        `${name} ${description} failed with ${code} although its timeout outlasts all faults`,
      );
    if (code === 'SESSION_EXPIRED' && session > 0 && !this.#hasSessionExpired(session)) {
      if (!this.#isSessionExpiring(session)) throw notExpiredViolation(name, session);
      this.#clientByExpiringSession.set(session, name);
    }
    const overrun_ms = time.now() - started - durationMax_ms / SLOWEST_CLOCK_RATE;
    if (overrun_ms > TIMEOUT_OVERRUN_MS_MAX && process.pauseCount === pausesBefore)
      throw new InvariantViolation(
        `Timeouts: ${name} ${description} ended ${overrun_ms.toFixed(0)} ms after its timeout`,
      );
    return code;
  }

  /** After recovery, checks that the log has expired every session that was reported as expired. */
  checkExpiriesCommitted(): void {
    for (const [session, client] of this.#clientByExpiringSession)
      if (!this.#hasSessionExpired(session)) throw notExpiredViolation(client, session);
  }

  /** Checks that a response is not older than any response received before the call. @throws InvariantViolation */
  #checkNotStale(
    from: { readonly group: string; readonly index: number },
    before: ReadonlyMap<string, number>,
    description: string,
  ) {
    const { group, index } = from;
    const index_min = before.get(group) ?? 0;
    if (index < index_min)
      throw new InvariantViolation(
        `stale response: ${description} was served at index ${index}, after an earlier response at index ${index_min}`,
      );
    this.#highestIndexByGroup.set(group, Math.max(this.#highestIndexByGroup.get(group) ?? 0, index));
  }

  /** True if a committed log entry, such as the removal of its user, prevents any renewal of the session. */
  #isSessionExpiring(session: number): boolean {
    const { machine, sessions } = createCoordinationMachine();
    for (const { entry, at } of this.#cluster.raftChecker.entries('c'))
      if (decodeEntry(entry) !== undefined) machine.applyEntry(entry, at);
    return sessions.isExpiring(session);
  }

  /** True if a committed log entry has expired the session. */
  #hasSessionExpired(session: number): boolean {
    return this.#cluster.raftChecker.entries('c').some(({ entry }) => {
      const decoded = decodeEntry(entry);
      return decoded?.kind === 'expire' && decoded.sessions.includes(session);
    });
  }
}

function notExpiredViolation(client: string, session: number): InvariantViolation {
  return new InvariantViolation(
    `${client} received SESSION_EXPIRED, but no committed entry expired session ${session}`,
  );
}
