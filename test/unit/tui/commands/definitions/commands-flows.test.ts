/** Tests the CLI commands `flow` and `children`. */
import { mkdtempSync, rmSync, writeFileSync } from 'node:fs';
import { tmpdir } from 'node:os';
import { join } from 'node:path';
import { expect } from 'chai';
import { encode } from '../../../../../protocol/encoding/codec.js';
import { encodeResultError } from '../../../../../protocol/schema/job-results.js';
import {
  createCommandContext,
  FakeCluster,
  runForErrorCode,
  runForResult,
} from '../../../../support/tui/command-fakes.js';

const FLOW = JSON.stringify({ queue: 'a{t}', body: 1, children: [{ queue: 'b{t}', body: 2, onDead: 'wait' }] });
const ADDED = [7, 3].map((id) => [id, 'added']);

describe('CLI flow commands', () => {
  let directory = '';
  before(() => {
    directory = mkdtempSync(join(tmpdir(), 'concord-flow-'));
  });
  after(() => rmSync(directory, { recursive: true }));

  function fileWith(text: string): string {
    const path = join(directory, 'flow.json');
    writeFileSync(path, text);
    return JSON.stringify(path);
  }

  it('adds a flow from an argument or a file, and lists its jobs', async () => {
    for (const line of [`flow ${FLOW}`, `flow --file ${fileWith(FLOW)}`]) {
      const cluster = new FakeCluster({ 'queue.commit': [[], ADDED] });
      expect(await runForResult(createCommandContext(cluster), line)).to.deep.equal([
        { queue: 'a{t}', id: 7, parent: null },
        { queue: 'b{t}', id: 3, parent: 'a{t} 7' },
      ]);
      const jobs = [
        ['a{t}', encode(1), []],
        ['b{t}', encode(2), [['parent', [0, 'wait']]]],
      ];
      expect(cluster.requests.map(({ argument }) => argument)).to.deep.equal([[[], jobs]]);
    }
  });

  it('sends nothing if the flow is not an object, or its file is not JSON', async () => {
    const cluster = new FakeCluster();
    for (const line of ['flow 5', 'flow null', `flow --file ${fileWith('{')}`])
      expect(await runForErrorCode(createCommandContext(cluster), line), line).to.equal('INVALID');
    expect(cluster.requests).to.deep.equal([]);
  });

  it('lists the children of a job with their results and errors', async () => {
    const rows = [
      ['b', 1, 'completed', encode({ paid: 5 }), ''],
      ['b', 2, 'completed', encodeResultError('too big'), ''],
      ['b', 3, 'dead', null, 'declined'],
    ];
    const context = createCommandContext(new FakeCluster({ 'queue.children': [3, rows] }));
    expect(await runForResult(context, 'children a 7')).to.deep.equal([
      { queue: 'b', id: 1, state: 'completed', result: { paid: 5 }, error: null },
      { queue: 'b', id: 2, state: 'completed', result: null, error: 'too big' },
      { queue: 'b', id: 3, state: 'dead', result: null, error: 'declined' },
    ]);
  });
});
