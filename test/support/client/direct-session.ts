/** A session whose commands take effect at once, for tests that need an operator or a competing client. */
import { LIMITS } from '../../../protocol/limits.js';
import type { ArgumentOf, OperationName, ResultOf } from '../../../protocol/schema/operations.js';
import { commandEnvelope, type EnvelopeOptions } from '../services/test-replica.js';
import type { FakeCluster } from './fake-cluster.js';
import { decodeResult, type StateMachineGroup } from './machine-group.js';

/** Its commands bypass the nodes, so they are not affected by faults and not listed in `executedCommands`. */
export class DirectSession {
  readonly id: number;
  readonly #coordination: StateMachineGroup;
  readonly #lastSequenceByGroup = new Map<StateMachineGroup, number>();

  constructor(cluster: FakeCluster) {
    this.#coordination = cluster.groups.c;
    const open = commandEnvelope('c', 0, 0, 'session.open', ['direct', LIMITS.ttl_ms_max]);
    this.id = decodeResult('session.open', this.#coordination.applyCommand(0, open, undefined));
  }

  /** Runs a command and returns its result. Throws if the command is rejected or has to wait. */
  run<N extends OperationName>(
    group: StateMachineGroup,
    name: N,
    argument: ArgumentOf<N>,
    options: EnvelopeOptions = {},
  ): ResultOf<N> {
    const sequence = (this.#lastSequenceByGroup.get(group) ?? 0) + 1;
    this.#lastSequenceByGroup.set(group, sequence);
    const envelope = commandEnvelope(group.name, this.id, sequence, name, argument, options);
    return decodeResult(name, group.applyCommand(this.id, envelope, this.#coordination.index));
  }
}
