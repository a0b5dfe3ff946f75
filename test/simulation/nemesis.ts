/** Begins the faults of a seed at random times and ends each again. Knows what a cluster cannot be expected to survive. */
import { MISCHIEF } from './mischief.js';
import { Operator } from './operator.js';
import { nothing, type Stage } from './stage.js';

/** Duration of a fault, ms. Most are short. */
const LASTS_MS_MIN = 20;
const LASTS_MS_MAX = 8000;
/** A node that has ended by itself is started again within this, ms. */
const RESTART_MS_MAX = 2000;
/** Successful syncs after a misdirected write before a gap in the log shows it. */
const SYNCS_TO_SHOW = 2;

export class Nemesis {
  readonly #stage: Stage;
  #stopped = false;
  readonly #healed = new Set<string>();
  #deeds = 0;

  constructor(stage: Omit<Stage, 'after' | 'ask' | 'isAsked' | 'deeds'>) {
    const { cluster } = stage;
    const operator = new Operator(cluster);
    this.#stage = {
      ...stage,
      after: (ms, task) => this.#after(ms, task),
      deeds: () => this.#deeds,
      isAsked: () => operator.waits,
      ask: (name, argument) => void operator.ask(name, argument).catch((error) => cluster.fail(error)),
    };
    cluster.died = (id, error) => this.#died(id, error);
  }

  start(): void {
    if (this.#stage.swarm.mischief.length > 0) this.#next();
  }

  /** From now on no fault begins or ends. */
  stop(): void {
    this.#stopped = true;
  }

  /** Ends all faults of a node, unless it is lost for good. If the node is still going down, it comes back. */
  heal(id: string): void {
    const { cluster } = this.#stage;
    this.#healed.add(id);
    cluster.disk(id).faults.heal();
    cluster.resume(id);
    cluster.start(id);
  }

  #next(): void {
    const { dice, swarm } = this.#stage;
    this.#after(-Math.log(1 - dice.chance()) * swarm.mischief_ms, () => {
      this.#act();
      this.#next();
    });
  }

  #act(): void {
    const { cluster, dice, swarm } = this.#stage;
    const name = swarm.mischief[dice.below(swarm.mischief.length)];
    if (name === undefined) return;
    cluster.note(`fault: ${name}`);
    cluster.count(name);
    this.#deeds++;
    const undo = MISCHIEF[name](this.#stage);
    this.#after(dice.between(LASTS_MS_MIN, LASTS_MS_MAX), () => {
      if (undo !== nothing) this.#deeds++;
      undo();
    });
  }

  // A node that finds damage repairs it at its next start, except when its identity is lost. And if a write was misdirected just before the end, nothing shows
  // that: the disk has lost what it had confirmed, so the node must not come back.
  #died(id: string, error: Error | null): void {
    const { cluster, dice } = this.#stage;
    const { path = '', code = '' } = (error as { path?: string; code?: string } | null) ?? {};
    // A node that was removed, or that has the name of another one, has nothing to come back to.
    if (code === 'REMOVED' || code === 'NAME_TAKEN') return;
    const lost = path.includes('/identity');
    if (lost || cluster.disk(id).faults.syncsSinceStray < SYNCS_TO_SHOW) cluster.retire(id);
    else if (this.#healed.has(id)) cluster.time.add(0, () => cluster.start(id), null);
    else if (error !== null) this.#after(dice.chance() * RESTART_MS_MAX, () => cluster.start(id));
  }

  #after(ms: number, task: () => void): void {
    const { time } = this.#stage.cluster;
    time.add(
      ms,
      () => {
        if (!this.#stopped) task();
      },
      null,
    );
  }
}
