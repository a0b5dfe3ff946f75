/** Tests the creation of a temporary cluster's directory. */
import { expect } from 'chai';
import { createTempDirectory } from '../../../../tui/supervisor/temp-directories.js';

describe('directory of a temporary cluster', () => {
  it('fails with START_FAILED and names the path if TMPDIR does not exist', () => {
    const previousTmpdir = process.env['TMPDIR'];
    Object.assign(process.env, { TMPDIR: '/nowhere' });
    try {
      expect(createTempDirectory).to.throw('/nowhere').with.property('code', 'START_FAILED');
    } finally {
      if (previousTmpdir === undefined) delete process.env['TMPDIR'];
      else Object.assign(process.env, { TMPDIR: previousTmpdir });
    }
  });
});
