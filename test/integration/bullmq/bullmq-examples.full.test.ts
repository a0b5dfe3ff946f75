/** Runs the BullMQ and NestJS examples of configs/, unmodified. */
import { execFileSync } from 'node:child_process';
import { readFileSync } from 'node:fs';
import { join } from 'node:path';
import { expect } from 'chai';
import { startTestCluster, type TestCluster } from '../../../tui/testing.js';
import { projectRoot } from '../../mutations/project-files.js';
import { ChildProgram } from '../../support/processes/program.js';
import { until } from '../../support/until.js';

const ROOT = projectRoot();
const JOBS = 4000;
const JOBS_PER_REQUEST = 25;
const CONCURRENT_REQUESTS = 4;
const NODES = ['n1', 'n2', 'n3'];

/** Runs the build step of `npm run example:nestjs`, and starts Node.js with the script's arguments on a free port. */
function startNestExample(nodes: string): ChildProgram {
  const { scripts } = JSON.parse(readFileSync(join(ROOT, 'package.json'), 'utf8'));
  const [, build, args] = scripts['example:nestjs'].match(/^(.*) && .* exec node (.*) \$2/);
  execFileSync('sh', ['-c', `node_modules/.bin/${build}`], { cwd: ROOT });
  const setAddress = `data:text/javascript,process.env.CONCORD_NODES='${nodes}'`;
  return new ChildProgram('--import', setAddress, ...args.split(' '), '0');
}

describe('the BullMQ examples', function () {
  this.timeout(300_000);
  let cluster: TestCluster;
  let program: ChildProgram | undefined;

  before(async () => {
    cluster = await startTestCluster();
  });
  afterEach(() => void program?.process.kill('SIGKILL'));
  after(() => cluster?.close());

  it('prints the result of each job of the plain application, and exits', async () => {
    program = new ChildProgram(join(ROOT, 'configs/bullmq/app.mjs'), cluster.addresses.join());
    expect([await program.ended, program.stderr]).to.deep.equal([0, '']);
    expect(program.lines).to.deep.equal([
      'Hello, Ada (attempt 1)',
      'Hello, Grace (attempt 2)',
      'Hello, Linus (attempt 1)',
    ]);
  });

  it('has no type errors in the NestJS application', () => {
    const compiler = join(ROOT, 'node_modules/typescript/bin/tsc');
    execFileSync(process.execPath, [compiler, '-p', 'configs/nestjs'], { cwd: ROOT, stdio: 'inherit' });
  });

  it('adds and completes each of 4,000 NestJS jobs once, without an error, while each node is killed in turn', async () => {
    const app = startNestExample(cluster.addresses.join());
    program = app;
    await app.waitForOutput('/queues\n');
    const [board = ''] = app.lines;
    expect(board).to.match(/^http:\/\/127\.0\.0\.1:/);

    /** The line that the worker must print for each acknowledged job. */
    const expected: string[] = [];
    let requested = 0;
    /** Adds `count` jobs. The jobs have no `jobId`, so only the library can prevent duplicates. */
    async function addJobs(count: number, onHalfAdded = async () => {}): Promise<void> {
      const end = requested + count;
      const half = expected.length + count / 2;
      async function sendRequests(): Promise<void> {
        while (requested < end) {
          const addresses = Array.from({ length: JOBS_PER_REQUEST }, () => `${requested++}@example.com`);
          const response = await fetch(new URL('/emails', board), {
            method: 'POST',
            headers: { 'content-type': 'application/json' },
            body: JSON.stringify(addresses),
          });
          expect(response.status, app.stderr).to.equal(201);
          const ids = (await response.json()) as string[];
          expected.push(...ids.map((id, index) => `job ${id}: sent to ${addresses[index]}`));
          if (expected.length === half) await onHalfAdded();
        }
      }
      await Promise.all(Array.from({ length: CONCURRENT_REQUESTS }, sendRequests));
    }

    const jobsPerNode = 1200;
    for (const node of NODES) {
      // The other requests are in flight when the node dies.
      await addJobs(jobsPerNode, () => cluster.kill(node));
      await cluster.start(node);
    }
    await addJobs(JOBS - requested);

    let counts: Record<string, number> = {};
    async function isDrained(): Promise<boolean> {
      const { queues } = (await (await fetch(`${board}/api/queues`)).json()) as { queues: [{ counts: typeof counts }] };
      counts = queues[0].counts;
      return counts['waiting'] === 0 && counts['active'] === 0;
    }
    await until('Bull Board shows no unfinished job', isDrained, () => JSON.stringify(counts), 120_000);
    expect(Object.entries(counts).filter(([, count]) => count > 0)).to.deep.equal([['completed', JOBS]]);

    app.process.kill('SIGTERM');
    expect([await app.ended, app.stderr]).to.deep.equal([0, '']);
    // Delivery is at least once, so a line can repeat. A job that was added twice would have a second id.
    expect([...new Set(app.lines.slice(1))].sort()).to.deep.equal(expected.sort());
  });
});
