/** Tests that an oversized argument is rejected with its specific error code instead of INVALID. */
import { expect } from 'chai';
import { encodeCommandEntry, encodeTimestampEntry } from '../../../../node/engine/log-entries.js';
import { createCoordinationMachine } from '../../../../node/state-machine/create-machines.js';
import { OPERATIONS } from '../../../../protocol/schema/operations.js';
import { openSessionEntry } from '../../../support/services/entry-arbitraries.js';
import { commandEnvelope, encodeArgument, responseOf } from '../../../support/services/test-replica.js';

describe('a file path that is too long', () => {
  const LONG_PATH = 'a/'.repeat(1000);

  it('fails a command with BAD_PATH once all members are upgraded, and with INVALID until then', () => {
    const { machine } = createCoordinationMachine();
    const session = 1;
    const position = (index: number) => ({ index, term: 1, time: 0 });
    machine.applyEntry(openSessionEntry('cli', 10_000), position(session));
    const remove = (lane: number) =>
      encodeCommandEntry(commandEnvelope('c', session, lane, 'file.remove', [LONG_PATH, null]));
    expect(responseOf(machine.applyEntry(remove(1), position(2)).outcome)).to.equal('INVALID');
    machine.applyEntry(encodeTimestampEntry(0, false), position(3));
    expect(responseOf(machine.applyEntry(remove(2), position(4)).outcome)).to.equal('BAD_PATH');
  });

  it('fails a read with BAD_PATH, while a malformed argument fails with INVALID', () => {
    const { machine } = createCoordinationMachine();
    const read = (body: Buffer) => responseOf(machine.read(OPERATIONS['file.find'].number, body));
    expect(read(encodeArgument('file.find', [LONG_PATH, 0]))).to.equal('BAD_PATH');
    expect(read(Buffer.from([0x90]))).to.equal('INVALID');
  });
});
