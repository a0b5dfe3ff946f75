/** Tests the CLI commands `job-update` and `job-log`. */
import { expect } from 'chai';
import { encode } from '../../../../../protocol/encoding/codec.js';
import { JOB_UPDATE_COMMANDS } from '../../../../../tui/commands/definitions/queues/job-updates.js';
import { DEFAULT_PLACE } from '../../../../../tui/syntax/advice.js';
import {
  createCommandContext,
  FakeCluster,
  runForErrorCode,
  runForResult,
} from '../../../../support/tui/command-fakes.js';

describe('CLI commands for the state and the log of a job', () => {
  it('sends all changes of job-update in one command, including a null body and the priority 0', async () => {
    const cluster = new FakeCluster({ 'queue.update': [] });
    const line = 'job-update jobs 7 --body null --priority 0 --state {a: 1} --unset b';
    expect(await runForResult(createCommandContext(cluster), line)).to.deep.equal({ queue: 'jobs', id: 7 });
    expect(cluster.requests.map(({ argument }) => Object.fromEntries(argument as []))).to.deep.equal([
      { id: 7, body: encode(null), priority: 0, state: Object.entries({ a: encode(1), b: null }) },
    ]);
  });

  it('sends nothing if job-update has no change, or a state that is not an object', async () => {
    const cluster = new FakeCluster();
    for (const flags of ['', '--state 5', '--state [1]', '--state null'])
      expect(await runForErrorCode(createCommandContext(cluster), `job-update jobs 7 ${flags}`), flags).to.equal(
        'USAGE',
      );
    expect(cluster.requests).to.deep.equal([]);
  });

  it('reads a part of a log, and prints it without terminal control characters', async () => {
    const log = { lines: ['a\nb', '\u001b[2J'], total: 9 };
    const cluster = new FakeCluster({ 'queue.logs': Object.entries(log) });
    expect(await runForResult(createCommandContext(cluster), 'job-log jobs 7 2 --offset 3 --reverse')).to.deep.equal(
      log,
    );
    expect(cluster.requests[0]?.argument).to.deep.equal(Object.entries({ id: 7, offset: 3, most: 2, reverse: true }));
    const { format } = JOB_UPDATE_COMMANDS['job-log'];
    expect(typeof format === 'object' && format.text(log, DEFAULT_PLACE)).to.match(/^a\nb\n\\\w+\[2J$/);
  });
});
