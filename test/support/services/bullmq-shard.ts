/** Two replicas of a shard, with helpers for the BullMQ operations. Each log entry must keep to the work budget. */
import { encodeSweepEntry, encodeTickEntry, encodeTimestampEntry } from '../../../node/engine/log-entries.js';
import { NEWEST_ENTRY_VERSION } from '../../../node/raft/entry-batch.js';
import type { MachineLimits } from '../../../node/state-machine/create-machines.js';
import type { ArgumentOf, OperationName, ResultOf } from '../../../protocol/schema/operations.js';
import { fromPairs } from '../../../protocol/schema/primitives/named-values.js';
import type { BullMQJob, BullMQJobState, BullMQSettlement } from '../../../protocol/schema/services/queues/bullmq.js';
import { declarationOf, SimulatedClients } from '../../differential/clients.js';
import { ReplicaPair } from '../../differential/replica-pair.js';
import { responseOf } from './test-replica.js';

export const QUEUE = '{bull}jobs';
export const NOW = Date.UTC(2030, 0, 1);
export const [CLIENT, OTHER_CLIENT] = [1, 2];

export class BullMQShard {
  readonly pair: ReplicaPair;
  readonly #clients: SimulatedClients;

  constructor(limits: MachineLimits = {}, rulesVersion = NEWEST_ENTRY_VERSION) {
    this.pair = new ReplicaPair('s0', limits);
    this.pair.rulesVersion = rulesVersion;
    this.#clients = new SimulatedClients(this.pair, () => {});
    for (const _ of [CLIENT, OTHER_CLIENT]) this.#clients.openSession();
    this.#clients.propose(encodeTimestampEntry(NOW, false), () => 'date');
  }

  /** An error code or 'PENDING' takes the place of the result. */
  send<N extends OperationName>(operation: N, argument: ArgumentOf<N>, name = QUEUE, session = CLIENT): ResultOf<N> {
    return responseOf(
      this.#clients.send({ declared: declarationOf(operation), session, name, argument }),
    ) as ResultOf<N>;
  }

  add(...jobs: BullMQJob[]) {
    return this.send('bullmq.add', [NOW, jobs, []]);
  }

  addFlow(...jobs: BullMQJob[]) {
    return this.send('bullmq.add', [NOW, jobs, [['atomic', true]]]);
  }

  fetch(most = 1) {
    return this.send('bullmq.work', [NOW, [], [['most', most]]]) as Exclude<ResultOf<'bullmq.work'>, number>;
  }

  /** Confirms the arrival of the fetched jobs, as any later command of the session does. */
  confirm(): this {
    this.settle();
    return this;
  }

  settle(...settlements: BullMQSettlement[]) {
    return this.send('bullmq.work', [NOW, settlements, []]);
  }

  stateOf(job: number | string) {
    return fromPairs(this.send('bullmq.job', [job, []])).state;
  }

  list(state: BullMQJobState) {
    return this.send('bullmq.list', [state, []])[0];
  }

  endSession(session: number): void {
    this.#clients.propose(encodeSweepEntry(this.#clients.sessionIdBound, [session]), () => 'sweep');
  }

  /** Runs the work that is due after `ms`, and checks the invariants. */
  pass(ms = 0): this {
    const { pair } = this;
    pair.time += ms;
    while (pair.machine.deadline(pair.time) <= pair.time) this.#clients.propose(encodeTickEntry(), () => 'tick');
    pair.checkInvariants();
    return this;
  }
}
