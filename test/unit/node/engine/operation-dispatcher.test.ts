/** Tests that a request reaches its service only if it matches the declaration of its operation. */
import { expect } from 'chai';
import type { Outcome } from '../../../../node/engine/service.js';
import { createCoordinationMachine, createShardMachine } from '../../../../node/state-machine/create-machines.js';
import { encode } from '../../../../protocol/encoding/codec.js';
import { OPERATIONS, type OperationName } from '../../../../protocol/schema/operations.js';
import { TestReplica } from '../../../support/services/test-replica.js';

const SESSION_ID = 11;

describe('operation validation', () => {
  /** Sends the first command of a session to a new shard. The argument can be any value. */
  const send = (operation: OperationName, argument: unknown, name = ''): Outcome | undefined =>
    new TestReplica(createShardMachine('s0')).run(SESSION_ID, 1, operation, argument as never, { name }).outcome;
  const formatOutcome = (outcome: Outcome | undefined): string =>
    outcome?.form === 'rejection' ? `${outcome.code}: ${outcome.message}` : `${outcome?.form}`;

  it('rejects a read sent as a command, and a command sent as a read', () => {
    expect(formatOutcome(send('queue.size', []))).to.equal(
      'INVALID: this operation is a read, but was sent as a command',
    );
    const { machine } = createCoordinationMachine();
    const { number } = OPERATIONS['sem.set'];
    expect(formatOutcome(machine.read(number, encode(['s', 1])))).to.equal(
      'INVALID: this operation is a command, but was sent as a read',
    );
  });

  it('rejects an invalid queue name or key before checking the argument', () => {
    expect(formatOutcome(send('queue.enqueue', [1], 'a\u0007'))).to.equal(
      'INVALID: a queue name must not contain control characters',
    );
    expect(formatOutcome(send('line.read', [], ''))).to.match(/^INVALID: a key must have 1 to 255 characters/);
  });

  it("rejects a malformed argument with the operation's name", () => {
    expect(formatOutcome(send('queue.produce', []))).to.equal(
      'INVALID: invalid request: queue.produce has other arguments than those sent; see protocol/docs/reference.md',
    );
  });
});
