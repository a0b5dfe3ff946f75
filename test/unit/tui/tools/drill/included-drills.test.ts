/** Tests the names of the drills that the package includes. */
import { readdirSync } from 'node:fs';
import { dirname } from 'node:path';
import { expect } from 'chai';
import { INCLUDED_DRILLS } from '../../../../../tui/commands/definitions/batches.js';
import { readDrill } from '../../../../../tui/tools/batch/included-batches.js';
import { failureOf } from '../../../../support/failure.js';

describe('included drills', () => {
  it('has a name for every drill file, and each name reads its file', () => {
    const files = readdirSync(dirname(readDrill('leader-killed').file)).filter((file) => file.endsWith('.yaml'));
    expect(Object.keys(INCLUDED_DRILLS).map((name) => `${readDrill(name).name}.yaml`)).to.have.members(files);
  });

  it('lists the names if the argument is neither a name nor a file', () => {
    const { code, message } = failureOf(() => readDrill('leader-kiled'));
    expect([code, message.includes('leader-killed, follower-killed')]).to.deep.equal(['USAGE', true]);
  });
});
