/** Random arguments rarely make a transaction wait, so this run has caches hold the keys that transactions need. */
import { expect } from 'chai';
import { encodeSweepEntry } from '../../node/engine/log-entries.js';
import type { Outcome } from '../../node/engine/service.js';
import { CoherenceService } from '../../node/services/cache/coherence-service.js';
import { CACHE_LINE_LIMITS } from '../../node/services/cache/limits.js';
import { QUEUE_LIMITS } from '../../node/services/queues/core/limits.js';
import { decode, encode } from '../../protocol/encoding/codec.js';
import type { ArgumentOf, OperationName, ResultOf } from '../../protocol/schema/operations.js';
import { HELD_LINE_STATE, KEY_NAMING, TAKE_MODE } from '../../protocol/schema/services/cache.js';
import { declarationOf } from './clients.js';
import { RandomChoices } from './random-choices.js';
import { ReplicaPair } from './replica-pair.js';
import { ALL_OPERATIONS } from './run.js';
import { DifferentialWorkload } from './workload.js';

type Transaction = ArgumentOf<'transaction.commit'>;

const KEYS = ['a{t}', 'b{t}', 'c{t}', 'd{t}'] as const;
const [NAME] = KEYS;
const QUEUE = 'jobs{t}';
const LOW_LIMITS = {
  cacheLines: { ...CACHE_LINE_LIMITS, cache_keys_max: 3, key_waiters_max: 3, transaction_waiting_bytes_max: 3000 },
  queue: { ...QUEUE_LIMITS, messages_max: 3 },
};

export class TransactionRun {
  readonly #random: RandomChoices;
  readonly #pair: ReplicaPair;
  readonly #workload: DifferentialWorkload;
  readonly #observed: Set<string>;
  /** The transactions that had to wait, and whose outcome is not known yet. */
  #waiting: (readonly [session: number, lane: number])[] = [];
  #token = 1;

  constructor(seed: number, observed: Set<string>, hasLowLimits: boolean) {
    this.#random = new RandomChoices(seed);
    this.#pair = new ReplicaPair('s0', hasLowLimits ? LOW_LIMITS : {});
    this.#observed = observed;
    this.#workload = new DifferentialWorkload(this.#random, this.#pair, {
      // No cache could own a watched or bound key.
      operations: ALL_OPERATIONS.filter(
        ({ operation, name }) => operation.nameRule === KEY_NAMING && !/watch|bind/.test(name),
      ),
      ...{ names: KEYS, sessionCount: 4, boundaryChance: 0, unusualChance: 0.05, fenceChance: 0 },
      ...{ contentionChance: 0.1, sessionEndChance: 0.02, clockStepChance: 0.5, restartChance: 0.1 },
      clockSteps_ms: [1, 50, 200],
    });
    this.#workload.proposeHousekeeping('date');
  }

  runRandomRound(): void {
    const random = this.#random;
    for (const key of random.subset(KEYS, 0.3))
      this.#send('line.take', key, [random.pick([TAKE_MODE.S, TAKE_MODE.X]), 0]);
    for (let i = random.below(4); i >= 0; i--) this.#commit(this.#createTransaction());
    this.#send('line.increment', random.pick(KEYS), [random.pick([1, -2]), random.pick([0, 100])]);
    this.#send('line.expire', random.pick(KEYS), [random.pick([0, 100, 5000])]);
    this.#send('line.ttl', random.pick(KEYS), []);
    if (random.chance(0.4)) this.#pair.restartRebuiltReplica(random.chance(0.8));
    if (random.chance(0.5)) this.#endWait();
    this.#relinquish(random.subset(KEYS, 0.8));
    this.#workload.step();
    this.#collectOutcomes();
  }

  /** Frees more waiting transactions at once than one entry may run, and restarts before the next entry. */
  runDeferredChain(): void {
    this.#send('line.take', NAME, [TAKE_MODE.X, 0]);
    const checks = new Array(128).fill([NAME, ['value', null]]);
    for (let i = 0; i < 200; i++) this.#commit([checks, [[`${i}{t}`, encode(i), 0]], [], []]);
    this.#relinquish([NAME]);
    this.#collectOutcomes();
    if (this.#waiting.length > 0 && this.#pair.machine.deadline() === 0) this.#observed.add('deferred');
    while (this.#pair.machine.hasDueWork) {
      this.#pair.restartRebuiltReplica(true);
      this.#pair.compare();
      this.#workload.proposeHousekeeping('tick');
    }
    this.#collectOutcomes();
    expect(this.#waiting, 'deferred transactions').to.deep.equal([]);
  }

  /** Ends all sessions, after which nothing may wait. */
  finish(): void {
    const pair = this.#pair;
    pair.restartRebuiltReplica(true);
    pair.compare();
    this.#sweep([...pair.machine.sessions()]);
    pair.restartRebuiltReplica(true);
    pair.compare();
    pair.compareDigests();
    const { transaction_waiting_bytes, cache_waiting_bytes } = pair.machine.resourceUsage();
    expect([transaction_waiting_bytes?.held, cache_waiting_bytes?.held]).to.deep.equal([0, 0]);
  }

  get #directory() {
    return (this.#pair.machine.service(CoherenceService) as CoherenceService).arbiter.directory;
  }

  #send<N extends OperationName>(operation: N, name: string, argument: ArgumentOf<N>, session = 0, fence = '') {
    const request = { declared: declarationOf(operation), name, argument, fence };
    const outcome = this.#workload.clients.send({ ...request, session: session || this.#workload.pickSession() });
    this.#observed.add(`${operation} ${describeOutcome(outcome)}`);
    return outcome;
  }

  #createTransaction(): Transaction {
    const random = this.#random;
    const { keys } = this.#directory;
    const delivered = this.#send('queue.consume', QUEUE, [2, 0, 100, false]);
    const messages = delivered?.form === 'result' ? (decode(delivered.bytes) as ResultOf<'queue.consume'>) : [];
    return [
      random.subset(KEYS, 0.2).map((key) => {
        const { value, version } = keys.stateOf(key);
        return [key, random.chance(0.5) ? ['version', value ? version : 0] : ['value', value && Buffer.from(value)]];
      }),
      random.subset(KEYS, 0.5).map((key) => [key, random.pick([null, encode(1), encode(2)]), random.pick([0, 100])]),
      messages.map(([id, , delivery]) => [QUEUE, id, delivery, null]),
      Array.from({ length: random.below(3) }, () => [QUEUE, encode(1), []]),
    ];
  }

  #commit(transaction: Transaction): void {
    const session = this.#workload.pickSession();
    const fence = this.#random.chance(0.3) ? `lock:${this.#token}` : '';
    const { form } = this.#send('transaction.commit', NAME, transaction, session, fence) ?? {};
    if (form === 'result' && transaction.every((part) => part.length > 0)) this.#observed.add('all parts');
    if (form !== 'pending') return;
    this.#waiting.push([session, this.#workload.clients.findSession(session)?.lastSequence ?? 0]);
    const heldKeys = transaction[1].filter(([key]) => this.#directory.lines.get(key)?.holds.length);
    if (heldKeys.length > 1) this.#observed.add('waiting for several keys');
  }

  #endWait(): void {
    this.#collectOutcomes();
    if (this.#waiting.length === 0) return;
    const [session, lane] = this.#random.pick(this.#waiting);
    const cancellation = { declared: declarationOf('lane.void'), session, name: '', argument: [] };
    this.#random.pick([
      () => this.#workload.clients.send(cancellation, false, lane),
      () => this.#send('line.ttl', NAME, [], 0, `lock:${++this.#token}`),
      () => this.#sweep([session]),
    ])();
  }

  #sweep(sessions: readonly number[]): void {
    const { clients } = this.#workload;
    clients.propose(encodeSweepEntry(clients.sessionIdBound, sessions), () => `sweep ${sessions}`);
    clients.forgetSessions(sessions);
  }

  #relinquish(keys: readonly string[]): void {
    for (const key of keys)
      for (const { session, grantIndex } of this.#directory.lines.get(key)?.holds ?? [])
        this.#send('line.give', '', [[key, grantIndex, HELD_LINE_STATE.I, 0, null]], session);
  }

  #collectOutcomes(): void {
    this.#waiting = this.#waiting.filter(([session, lane]) => {
      const outcome = this.#pair.machine.cachedResponse(session, lane);
      this.#observed.add(`after waiting: ${outcome === undefined ? 'session ended' : describeOutcome(outcome)}`);
      return outcome?.form === 'pending';
    });
  }
}

function describeOutcome(outcome: Outcome | undefined): string | undefined {
  return outcome?.form === 'rejection' ? outcome.code : outcome?.form;
}

export function runRandomRounds(seed: number, observed: Set<string>): void {
  const run = new TransactionRun(seed, observed, seed % 2 === 1);
  for (let round = 0; round < 30; round++) run.runRandomRound();
  run.finish();
}
