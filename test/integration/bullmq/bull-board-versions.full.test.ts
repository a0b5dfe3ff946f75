/** Tests the adapter for native queues with the oldest and the newest supported Bull Board. */
import { execFile } from 'node:child_process';
import { readFileSync } from 'node:fs';
import { fileURLToPath } from 'node:url';
import { promisify } from 'node:util';
import { expect } from 'chai';
import { ConcordBoardAdapter } from '../../../protocol/client/adapters/bull-board.js';
import type { Cluster } from '../../../protocol/client/types.js';
import { startTestCluster, type TestCluster } from '../../../tui/testing.js';

const urlOf = (path: string) => new URL(path, import.meta.url).href;
const readPackageFile = (path: string) => readFileSync(fileURLToPath(import.meta.resolve(path)), 'utf8');
const namesIn = (text: string, pattern: RegExp) => Array.from(text.matchAll(pattern), ([, name]) => name as string);

describe('the supported versions of Bull Board', () => {
  let nodes: TestCluster;
  let cluster: Cluster;

  before(async () => {
    nodes = await startTestCluster({ nodes: 1 });
    cluster = await nodes.connect({ timeout_ms: 30_000 });
  });
  after(() => nodes?.close());

  /** Runs `source` with a `board` that shows a queue with one job, whose id is `id`. Returns the value of `source`. */
  async function evaluate(version: string, source: string): Promise<unknown> {
    const program = `
      import { connect } from '${urlOf('../../../protocol/client/index.js')}';
      import { ConcordBoardAdapter } from '${urlOf('../../../protocol/client/adapters/bull-board.js')}';
      import { startBoardServer } from '${urlOf('../../support/client/board-server.js')}';
      const cluster = await connect({ nodes: ${JSON.stringify(nodes.addresses)}, timeout_ms: 30_000 });
      await cluster.queue('jobs').delete();
      const { id } = await cluster.queue('jobs').produce({ to: 'ada' });
      const search = { fields: () => ['to'], search: () => ({ jobIds: [String(id)] }) };
      const board = await startBoardServer();
      board.add(new ConcordBoardAdapter(cluster, 'jobs', { search }));
      console.log(JSON.stringify(await (async () => { ${source} })()));
      process.exit();`;
    const hook = version === 'oldest' ? ['--import', urlOf('../../support/client/library-versions.js')] : [];
    const { stdout } = await promisify(execFile)(process.execPath, [...hook, '--input-type=module', '-e', program]);
    return JSON.parse(stdout);
  }

  for (const version of ['oldest', 'newest']) {
    const base = `@bull-board/api${version === 'oldest' ? '-oldest' : ''}/dist/queueAdapters/base`;

    it(`implements each abstract method of the ${version} version`, () => {
      const methods = namesIn(readPackageFile(`${base}.d.ts`), /^ +abstract (\w+)\(/gm);
      expect(methods).to.include('addJob');
      expect(methods.filter((name) => !(name in ConcordBoardAdapter.prototype))).to.deep.equal([]);
    });

    it(`accepts each option of the ${version} version`, () => {
      // Only Bull Board's own adapters set `allowCompletedRetries`.
      const names = namesIn(readPackageFile(`${base}.js`), /\boptions\.(?!allowCompletedRetries)(\w+)/g);
      expect(names).to.include('readOnlyMode');
      for (const name of names)
        new ConcordBoardAdapter(cluster, 'jobs', { [name]: name === 'jobNames' ? ['mail'] : true });
    });

    it(`adds, lists, shows and removes jobs, and pauses a queue, with the ${version} version`, async () => {
      const source = `
        await board.call('POST', '/jobs/add', { name: 'mail', data: { to: 'bob' }, options: {} });
        const { job, status } = await board.job('jobs', id);
        await board.flow('jobs', id);
        await board.call('PUT', '/jobs/' + id + '/clean');
        await board.call('PUT', '/jobs/pause');
        const { jobs, isPaused } = await board.page('jobs', 'waiting');
        return [job.data, status, jobs.map(({ data }) => data), isPaused];`;
      expect(await evaluate(version, source)).to.deep.equal([{ to: 'ada' }, 'waiting', [{ to: 'bob' }], true]);
    });
  }

  it("finds jobs with the application's search provider, and refuses a new schedule with advice", async () => {
    const source = `
      const { results } = await board.call('GET', '/jobs/search?field=to&value=ada');
      const schedule = { id: 'nightly', name: 'digest', data: {}, repeat: { every: 60000 } };
      const { text } = await board.send('POST', '/jobs/job-schedulers', schedule);
      return [results.map(({ job }) => job.data), /use queue.schedule/.test(text) || text];`;
    expect(await evaluate('newest', source)).to.deep.equal([[{ to: 'ada' }], true]);
  });
});
