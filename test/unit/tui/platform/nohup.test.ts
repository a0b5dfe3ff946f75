/** Tests the detection of `nohup`, which is needed because Node.js stops ignoring SIGHUP at startup. */
import { expect } from 'chai';
import { isUnderNohup } from '../../../../tui/platform/nohup.js';

describe('nohup detection', () => {
  const NO_EVIDENCE = { underscoreVariable: '/usr/bin/node', stdinInfo: '', parentProcStatus: '' };
  const input = (flags: string) => `pos:\t0\nflags:\t${flags}\nmnt_id:\t25\n`;
  const parent = (ignored: string) => `SigBlk:\t0000000000000001\nSigIgn:\t${ignored}\nSigCgt:\t0000000000000001\n`;

  it('detects nohup from the program path that the shell reports', () => {
    expect(isUnderNohup(NO_EVIDENCE)).to.equal(false);
    expect(isUnderNohup({ ...NO_EVIDENCE, underscoreVariable: '/usr/bin/nohup' })).to.equal(true);
  });

  it('detects nohup from a write-only standard input', () => {
    expect(isUnderNohup({ ...NO_EVIDENCE, stdinInfo: input('02100001') })).to.equal(true);
    for (const flags of ['02100000', '02100002'])
      expect(isUnderNohup({ ...NO_EVIDENCE, stdinInfo: input(flags) })).to.equal(false);
  });

  it('detects nohup from a parent process that ignores SIGHUP', () => {
    expect(isUnderNohup({ ...NO_EVIDENCE, parentProcStatus: parent('0000000000000005') })).to.equal(true);
    expect(isUnderNohup({ ...NO_EVIDENCE, parentProcStatus: parent('0000000000001004') })).to.equal(false);
  });
});
