/** What the feature workloads share: checked calls, simulated pauses, and the committed log. */
import type { MachineLimits } from '../../../node/services/machines.js';
import type { Cluster } from '../../../protocol/client/types.js';
import { routeQueue } from '../../../protocol/groups.js';
import { Calls } from '../calls.js';
import type { SimulatedCluster } from '../cluster.js';
import type { Dice, Swarm } from '../swarm.js';
import { type Answer, replayAnswers, type Visitor } from './answers.js';

/** Timeout of a call that must outlast every fault, ms. */
export const PATIENT_MS = 400_000;

/** The outcome of a call. */
export interface Ended<T> {
  /** 'ok', or the error code. */
  readonly code: string;
  /** True if the call failed with a definite error, so that it must have had no effect. */
  readonly isRejected: boolean;
  readonly value: T | undefined;
}

/** The limits of a call. */
export interface Terms {
  /** Default: random. */
  readonly timeout_ms?: number | undefined;
  /** How long the call can take beyond its timeout, ms. Default: 0. */
  readonly wait_ms?: number;
  /** Error codes that are allowed in addition to those that any fault can cause. */
  readonly allowed?: readonly string[];
}

export class FeatureContext {
  readonly cluster: SimulatedCluster;
  readonly dice: Dice;
  readonly calls: Calls;
  readonly #limits: MachineLimits;

  constructor(cluster: SimulatedCluster, { limits = {} }: Swarm, dice: Dice) {
    this.cluster = cluster;
    this.dice = dice;
    this.calls = new Calls(cluster);
    this.#limits = limits;
  }

  /** Makes a call, and checks its error code and its duration. @throws BrokenPromise */
  async call<T>(
    client: Cluster,
    what: string,
    run: (options: { readonly timeout_ms: number }) => Promise<T>,
    { timeout_ms = this.dice.one([300, 3000, 3000, 20_000]), wait_ms = 0, allowed = [] }: Terms = {},
  ): Promise<Ended<T>> {
    // A new leader rejects newer operations until it has learned that all members support them.
    const fair = new Set(['UNKNOWN_COMMAND', ...allowed]);
    const asking = { what, time_ms: timeout_ms + wait_ms, patient: timeout_ms === PATIENT_MS, fair };
    let value: T | undefined;
    let isRejected = false;
    const traced = async () => {
      value = await run({ timeout_ms });
      return { output: typeof value === 'number' ? value : 'ok' };
    };
    const refused = () => {
      isRejected = true;
    };
    const code = await this.calls.call(client, asking, traced, { ok() {}, refused, unknown() {} });
    return { code, isRejected, value };
  }

  /** With `client`, the pause lasts as long as that client's process is stalled, and never ends if it is killed. */
  pause(ms: number, client?: Cluster): Promise<void> {
    const process = client === undefined ? this.cluster.tester : this.cluster.processOf(client.clientId);
    return new Promise((resolve) => process.after(ms, resolve));
  }

  /** The shard of a queue or key. */
  groupOf(name: string): string {
    return routeQueue(name, this.cluster.groups.length - 1).group;
  }

  /** The successful commands in the committed log of a Raft group. */
  answers(group: string, visit?: Visitor): Answer[] {
    return replayAnswers(group, this.cluster.judge.entries(group), this.#limits, visit);
  }

  /** Reports how often a guarantee was put to the test, so that a test can tell whether seeds reach it. */
  exercised(what: string, times = 1): void {
    if (times > 0) this.cluster.count(`checked: ${what}`, times);
  }
}
