/** Begins the faults of a seed at random times and ends each again. Knows what a cluster cannot be expected to survive. */
import { CLUSTER_FAULTS } from './mischief.js';
import { Operator } from './operator.js';
import { type FaultContext, noCleanup } from './stage.js';

/** Duration of a fault, ms. Most are short. */
const FAULT_DURATION_MS_MIN = 20;
const FAULT_DURATION_MS_MAX = 8000;
/** A node that has ended by itself is started again within this, ms. */
const RESTART_DELAY_MS_MAX = 2000;
/** Successful syncs after a misdirected write before a gap in the log shows it. */
const SYNCS_UNTIL_DETECTABLE = 2;

export class Nemesis {
  readonly #context: FaultContext;
  #stopped = false;
  readonly #healedNodes = new Set<string>();
  #faultEvents = 0;

  constructor(context: Omit<FaultContext, 'after' | 'sendOperatorRequest' | 'isOperatorBusy' | 'faultEvents'>) {
    const { cluster } = context;
    const operator = new Operator(cluster);
    this.#context = {
      ...context,
      after: (ms, task) => this.#after(ms, task),
      faultEvents: () => this.#faultEvents,
      isOperatorBusy: () => operator.isBusy,
      sendOperatorRequest: (name, argument) =>
        void operator.request(name, argument).catch((error) => cluster.fail(error)),
    };
    cluster.onNodeExit = (id, error) => this.#onNodeExit(id, error);
  }

  start(): void {
    if (this.#context.config.faults.length > 0) this.#scheduleNextFault();
  }

  /** From now on no fault begins or ends. */
  stop(): void {
    this.#stopped = true;
  }

  /** Ends all faults of a node, unless it is lost for good. If the node is still going down, it comes back. */
  heal(id: string): void {
    const { cluster } = this.#context;
    this.#healedNodes.add(id);
    cluster.disk(id).faults.heal();
    cluster.resume(id);
    cluster.start(id);
  }

  #scheduleNextFault(): void {
    const { dice, config } = this.#context;
    this.#after(-Math.log(1 - dice.fraction()) * config.faultInterval_ms, () => {
      this.#injectFault();
      this.#scheduleNextFault();
    });
  }

  #injectFault(): void {
    const { cluster, dice, config } = this.#context;
    const name = config.faults[dice.below(config.faults.length)];
    if (name === undefined) return;
    cluster.note(`fault: ${name}`);
    cluster.count(name);
    this.#faultEvents++;
    const undo = CLUSTER_FAULTS[name](this.#context);
    this.#after(dice.between(FAULT_DURATION_MS_MIN, FAULT_DURATION_MS_MAX), () => {
      if (undo !== noCleanup) this.#faultEvents++;
      undo();
    });
  }

  // A node that finds damage repairs it at its next start, except when its identity is lost. And if a write was misdirected just before the end, nothing shows
  // that: the disk has lost what it had confirmed, so the node must not come back.
  #onNodeExit(id: string, error: Error | null): void {
    const { cluster, dice } = this.#context;
    const { path = '', code = '' } = (error as { path?: string; code?: string } | null) ?? {};
    // A node that was removed, or that has the name of another one, has nothing to come back to.
    if (code === 'REMOVED' || code === 'NAME_TAKEN') return;
    const isIdentityLost = path.includes('/identity');
    if (isIdentityLost || cluster.disk(id).faults.syncsSinceMisdirect < SYNCS_UNTIL_DETECTABLE) cluster.retire(id);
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
