/** Starts and ends a seed's faults at random times, and restarts nodes that exit unless they cannot safely return. */

import { Operator } from '../cluster/operator.js';
import { Dice } from '../seeds/seed-config.js';
import { CLUSTER_FAULTS, type FaultName } from './cluster-faults.js';
import { type FaultContext, noCleanup } from './fault-context.js';

/** Range of the duration of a fault, in ms. Most faults are short. */
const FAULT_DURATION_MS_MIN = 20;
const FAULT_DURATION_MS_MAX = 8000;
/** Maximum delay before a node that exited with an error is restarted, in ms. */
const RESTART_DELAY_MS_MAX = 2000;
/** Number of successful syncs after a misdirected write until a gap in the log makes it detectable. */
const MISDIRECT_DETECTION_SYNCS = 2;

/** Each scheduled fault follows a gap for client calls, and then lasts long enough for an election. */
const SCHEDULED_GAP_MS = 1000;
const SCHEDULED_DURATION_MS = 1500;

export class Nemesis {
  readonly #context: Omit<FaultContext, 'dice'>;
  #stopped = false;
  readonly #healedNodes = new Set<string>();
  #faultEventCount = 0;
  #interval_ms_min = 0;

  constructor(context: Pick<FaultContext, 'cluster' | 'config' | 'clients'>) {
    const { cluster } = context;
    const operator = new Operator(cluster);
    this.#context = {
      ...context,
      after: (ms, task) => this.#after(ms, task),
      faultEventCount: () => this.#faultEventCount,
      isOperatorBusy: () => operator.isBusy,
      sendOperatorRequest: (name, argument) =>
        void operator.request(name, argument).catch((error) => cluster.fail(error)),
    };
    cluster.onNodeExit = (id, error) => this.#onNodeExit(id, error);
  }

  /** The time from `start` to the end of the last scheduled fault. */
  get schedule_ms(): number {
    return this.#context.config.scheduledFaults.length * (SCHEDULED_GAP_MS + SCHEDULED_DURATION_MS);
  }

  start(): void {
    for (const [i, name] of this.#context.config.scheduledFaults.entries())
      this.#after((i + 1) * SCHEDULED_GAP_MS + i * SCHEDULED_DURATION_MS, () =>
        this.#injectFault(name, SCHEDULED_DURATION_MS),
      );
    if (this.#context.config.faults.length > 0) this.#scheduleNextFault();
  }

  /** Sets the minimum mean time between faults. Under the densest faults, a cluster is almost never available. */
  slowDown(interval_ms_min: number): void {
    this.#interval_ms_min = interval_ms_min;
  }

  /** Freezes the current faults: none starts or ends after this call. */
  stop(): void {
    this.#stopped = true;
  }

  /**
   * Ends all faults of a node and starts it, unless it is permanently lost. If the node exits later, it is restarted.
   */
  heal(id: string): void {
    const { cluster } = this.#context;
    this.#healedNodes.add(id);
    cluster.disk(id).faults.heal();
    cluster.resume(id);
    cluster.start(id);
  }

  #diceOf(stream: string): Dice {
    return new Dice(this.#context.cluster.streams.get(stream));
  }

  // No fault draws from this stream, so the times and kinds of the faults do not depend on the state of the cluster.
  #scheduleNextFault(): void {
    const { config } = this.#context;
    const dice = this.#diceOf('nemesis');
    this.#after(-Math.log(1 - dice.fraction()) * Math.max(config.faultInterval_ms, this.#interval_ms_min), () => {
      const name = config.faults[dice.below(config.faults.length)];
      if (name !== undefined) this.#injectFault(name, dice.between(FAULT_DURATION_MS_MIN, FAULT_DURATION_MS_MAX));
      this.#scheduleNextFault();
    });
  }

  #injectFault(name: FaultName, duration_ms: number): void {
    const { cluster } = this.#context;
    cluster.note(`fault: ${name}`);
    cluster.count(name);
    this.#faultEventCount++;
    const undo = CLUSTER_FAULTS[name]({ ...this.#context, dice: this.#diceOf(`fault ${name}`) });
    this.#after(duration_ms, () => {
      if (undo !== noCleanup) this.#faultEventCount++;
      undo();
    });
  }

  // Restarts a node that has exited, so that it can repair any corruption. The node is retired instead if its identity
  // file is lost, or if a misdirected write is still undetectable, because its disk has then silently lost acknowledged
  // data.
  #onNodeExit(id: string, error: Error | null): void {
    const { cluster } = this.#context;
    const dice = this.#diceOf(`restarts ${id}`);
    const { path = '', code = '' } = (error as { path?: string; code?: string } | null) ?? {};
    // Do not restart a node that was removed from the cluster, or that uses another member's name.
    if (code === 'REMOVED' || code === 'NAME_TAKEN') return;
    const isIdentityLost = path.includes('/identity');
    if (isIdentityLost || cluster.disk(id).faults.syncsSinceMisdirect < MISDIRECT_DETECTION_SYNCS) cluster.retire(id);
    else if (this.#healedNodes.has(id)) cluster.time.schedule(0, () => cluster.start(id), null);
    else if (error !== null) this.#after(dice.fraction() * RESTART_DELAY_MS_MAX, () => cluster.start(id));
  }

  #after(ms: number, task: () => void): void {
    const { time } = this.#context.cluster;
    time.schedule(
      ms,
      () => {
        if (!this.#stopped) task();
      },
      null,
    );
  }
}
