/** By what `nohup` is known, which Node would undo. */
import { expect } from 'chai';
import { isUnderNohup } from '../../tui/terminal/nohup.js';

describe('nohup detection', () => {
  const NONE = { startedAs: '/usr/bin/node', stdinInfo: '', parentStatus: '' };
  const input = (flags: string) => `pos:\t0\nflags:\t${flags}\nmnt_id:\t25\n`;
  const parent = (ignored: string) => `SigBlk:\t0000000000000001\nSigIgn:\t${ignored}\nSigCgt:\t0000000000000001\n`;

  it('detects nohup from the program path that the shell reports', () => {
    expect(isUnderNohup(NONE)).to.equal(false);
    expect(isUnderNohup({ ...NONE, startedAs: '/usr/bin/nohup' })).to.equal(true);
  });

  it('detects nohup from a write-only standard input', () => {
    expect(isUnderNohup({ ...NONE, stdinInfo: input('02100001') })).to.equal(true);
    for (const flags of ['02100000', '02100002'])
      expect(isUnderNohup({ ...NONE, stdinInfo: input(flags) })).to.equal(false);
  });

  it('detects nohup from a parent process that ignores SIGHUP', () => {
    expect(isUnderNohup({ ...NONE, parentStatus: parent('0000000000000005') })).to.equal(true);
    expect(isUnderNohup({ ...NONE, parentStatus: parent('0000000000001004') })).to.equal(false);
  });
});
