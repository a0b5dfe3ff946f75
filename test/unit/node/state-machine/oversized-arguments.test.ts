/** Tests that an oversized argument is rejected with its specific error code instead of INVALID. */
import { expect } from 'chai';
import { NEWEST_ENTRY_VERSION } from '../../../../node/raft/entry-batch.js';
import { createCoordinationMachine } from '../../../../node/state-machine/create-machines.js';
import { OPERATIONS } from '../../../../protocol/schema/operations.js';
import { LockGroup } from '../../../support/services/lock-fixture.js';
import { encodeArgument, responseOf, VERSION_OF_0_1_0 } from '../../../support/services/test-replica.js';

describe('a file path that is too long', () => {
  const LONG_PATH = 'a/'.repeat(1000);

  for (const [title, version, code] of [
    ['fails a command with BAD_PATH', NEWEST_ENTRY_VERSION, 'BAD_PATH'],
    ['fails a command with INVALID under the rules of release 0.1.0', VERSION_OF_0_1_0, 'INVALID'],
  ] as const)
    it(title, () => {
      const session = new LockGroup({}, {}, version).openSession();
      expect(session.run('file.remove', [LONG_PATH, null]).status).to.equal(code);
    });

  it('fails a read with BAD_PATH, while a malformed argument fails with INVALID', () => {
    const { machine } = createCoordinationMachine();
    const read = (body: Buffer) => responseOf(machine.read(OPERATIONS['file.find'].number, body));
    expect(read(encodeArgument('file.find', [LONG_PATH, 0]))).to.equal('BAD_PATH');
    expect(read(Buffer.from([0x90]))).to.equal('INVALID');
  });
});
