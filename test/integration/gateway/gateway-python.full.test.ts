/**
 * Tests the Python examples, and the guarantees for HTTP callers while real nodes and gateways restart. If nginx is
 * installed, all requests pass through it.
 */
import { type ChildProcess, execFile } from 'node:child_process';
import { join } from 'node:path';
import { createInterface } from 'node:readline';
import type { Readable } from 'node:stream';
import { setTimeout as sleep } from 'node:timers/promises';
import { promisify } from 'node:util';
import { expect } from 'chai';
import { findFreeAddresses } from '../../../tui/supervisor/ports.js';
import { RandomChoices } from '../../differential/random-choices.js';
import { projectRoot } from '../../mutations/project-files.js';
import { canRun, describeIf } from '../../support/conditional-tests.js';
import { useSharedCluster } from '../../support/processes/cluster.js';
import { GatewayProcess } from '../../support/processes/gateway.js';
import { BEYOND_SESSION_TTL_MS } from '../../support/processes/program.js';
import { isInstalled, ProxyProcess, readDocumentedConfig } from '../../support/processes/reverse-proxy.js';
import { until } from '../../support/until.js';

const SEED = Number(process.env['PROPERTY_SEED'] ?? 1);
/** The release suite sets this variable, because it runs on an idle machine. */
const CHECKS_TIMES = process.env['CHECK_TIMES'] === '1';
const IDLE_S_MAX = 5;
const JOBS_PER_RESTART = 200;
const INCREMENTS_PER_RESTART = 8;
const PROGRESS_TIMEOUT_MS = 120_000;

/** The time for which a process could rely on a lock or a job, in seconds of CLOCK_MONOTONIC. */
interface Hold {
  readonly name: string;
  /** The fencing token of a lease, or the delivery number of a job. */
  readonly token: number;
  readonly start: number;
  readonly end: number;
}

/** The events of all gateway_load.py processes. A short job is its id and its body. */
class LoadLog {
  readonly lease: Hold[] = [];
  readonly longRun: Hold[] = [];
  readonly longStart: object[] = [];
  readonly renewed: object[] = [];
  /** A renewal failed with LOCK_LOST, or an extension with STALE_RECEIPT. */
  readonly lost: { name: string; isEarly: boolean }[] = [];
  readonly incremented: { value: number }[] = [];
  readonly indefinite: object[] = [];
  readonly refused: object[] = [];
  readonly added: { jobs: string[] }[] = [];
  readonly worked: { job: string }[] = [];
}

/** Checks that the holds of one name are exclusive, and returns the longest time between two of them. */
function checkHolds(holds: readonly Hold[], name: string): number {
  // A grant that arrives after its expiry is never valid.
  const valid = holds.filter((hold) => hold.name === name && hold.start < hold.end).sort((a, b) => a.start - b.start);
  let idle_s = 0;
  for (const [index, later] of valid.slice(1).entries()) {
    const earlier = valid[index] as Hold;
    expect(later.start, `the start of hold ${later.token} of ${name}`).to.be.at.least(earlier.end);
    expect(later.token).to.be.above(earlier.token);
    idle_s = Math.max(idle_s, later.start - earlier.end);
  }
  return idle_s;
}

// On macOS, processes share `time.monotonic()` only since Python 3.10.
const PYTHON = { 'Python 3.10': canRun('python3', '-c', 'import sys; assert sys.version_info >= (3, 10)') };

describeIf(PYTHON, 'Python programs on the HTTP gateway', function () {
  const shared = useSharedCluster({ secured: true });
  this.timeout(400_000);
  const gatewayByUrl = new Map<string, GatewayProcess>();
  const programs: ChildProcess[] = [];
  const crashes: unknown[] = [];
  let secret = '';
  let proxy: ProxyProcess | undefined;
  const firstGateway = () => [...gatewayByUrl.values()][0] as GatewayProcess;

  async function startGateway(url: string): Promise<void> {
    const gateway = new GatewayProcess(shared().cluster.addresses, ['--listen', new URL(url).host]);
    gatewayByUrl.set(url, gateway);
    await gateway.ready(shared().cluster);
  }

  /** `ended` rejects unless the program exits with code 0. */
  function runPython(path: string, args: string[], onLine: (line: string) => void) {
    const env = {
      ...process.env,
      PYTHONPATH: join(projectRoot(), 'configs/gateway'),
      CONCORD_GATEWAY: proxy?.url ?? [...gatewayByUrl.keys()].join(),
      CONCORD_SECRET: secret,
    };
    const ended = promisify(execFile)('python3', ['-B', path, ...args], {
      cwd: projectRoot(),
      env,
      maxBuffer: 1 << 26,
    });
    const { child } = ended;
    ended.catch((error) => child.killed || crashes.push(error));
    createInterface(child.stdout as Readable).on('line', onLine);
    programs.push(child);
    return { child, ended, send: (command: string) => child.stdin?.write(`${command}\n`) };
  }

  async function waitUntil(description: string, condition: () => boolean | Promise<boolean>): Promise<void> {
    await until(description, () => crashes.length > 0 || condition(), undefined, PROGRESS_TIMEOUT_MS);
    if (crashes.length > 0) throw crashes[0];
  }

  before(async () => {
    ({ secret = '' } = await shared().cluster.login());
    await Promise.all((await findFreeAddresses(2)).map((address) => startGateway(`http://${address}`)));
    if (isInstalled('nginx'))
      proxy = await ProxyProcess.start('nginx', readDocumentedConfig('nginx'), [...gatewayByUrl.values()]);
  });
  afterEach(async () => {
    for (const child of programs.splice(0)) child.kill('SIGKILL');
    crashes.length = 0;
    await shared().client.cache().delete('counter', { durability: 'quorum' });
  });
  after(() => Promise.all([proxy, ...gatewayByUrl.values()].map((server) => server?.stop())));

  it('worker.py reports a failed job, and finishes its current job after SIGTERM', async () => {
    const queue = shared().client.queue('mail');
    const invalid = await queue.produce({});
    const valid = await queue.produce({ to: 'ada' }, { keep_completed_ms: 600_000 });
    const worker = runPython('configs/gateway/worker.py', [], () => void worker.child.kill('SIGTERM'));
    expect((await worker.ended).stdout).to.equal('sending to ada\n');
    expect(await queue.awaitResult(valid.id)).to.deep.equal({ sent: 'ada' });
    expect(await firstGateway().json(`GET /queues/mail/jobs/${invalid.id}`)).to.include({ error: "KeyError('to')" });
  });

  it('lock.py loses no increment if two copies run concurrently', async () => {
    const lines: string[] = [];
    await Promise.all([1, 2].map(() => runPython('configs/gateway/lock.py', [], (line) => lines.push(line)).ended));
    expect(lines).to.have.members(['counter is 1', 'counter is 2']);
  });

  async function restartUnderLoad(signal: 'SIGTERM' | 'SIGKILL'): Promise<void> {
    const { cluster, client } = shared();
    const random = new RandomChoices(SEED);
    const log = new LoadLog();
    const loads = ['a', 'b', 'c', 'd'].map((name) =>
      runPython('test/python/gateway_load.py', [`${signal}-${name}`], (line) => {
        const event = JSON.parse(line);
        log[event.kind as keyof LoadLog].push(event);
      }),
    );
    const addedJobs = () => new Set(log.added.flatMap(({ jobs }) => jobs));
    const longJobs: string[] = [];

    function waitForMore(kind: keyof LoadLog, count: number): Promise<void> {
      const target = log[kind].length + count;
      return waitUntil(`the log has ${target} "${kind}" events`, () => log[kind].length >= target);
    }
    async function restart(stop: () => Promise<unknown>, start: () => Promise<void>): Promise<void> {
      await Promise.all([
        waitForMore('longStart', loads.length),
        ...loads.map(async () => longJobs.push(`job ${(await client.queue('long').produce(null)).id}`)),
      ]);
      for (const load of loads) load.send(`add ${JOBS_PER_RESTART / loads.length}`);
      // A stop in the first half of the new jobs interrupts producers and workers.
      await waitForMore('worked', 1 + random.below(JOBS_PER_RESTART / 2));
      await stop();
      await waitForMore('incremented', INCREMENTS_PER_RESTART);
      await start();
    }
    async function startNode(id: string): Promise<void> {
      await cluster.start(id);
      for (const group of ['c', 's0']) {
        const { commit } = await cluster.replica(group, await cluster.leader(group));
        await waitUntil(`${id} has caught up`, async () => (await cluster.replica(group, id)).commit >= commit);
      }
    }

    await waitForMore('incremented', INCREMENTS_PER_RESTART);
    for (const [url, gateway] of [...gatewayByUrl])
      await restart(
        () => gateway.stop(signal),
        () => startGateway(url),
      );
    const sessionsEnded = sleep(BEYOND_SESSION_TTL_MS);
    for (const id of cluster.nodes.keys())
      await restart(
        () => (signal === 'SIGKILL' ? cluster.kill(id) : cluster.stop(id)),
        () => startNode(id),
      );
    // The long jobs and the long lease must outlast the sessions of the gateways that granted them.
    await sessionsEnded;
    for (const load of loads) load.send('finish');
    const jobCount = (gatewayByUrl.size + cluster.nodes.size) * JOBS_PER_RESTART;
    await waitUntil('all jobs are added and the queues are empty', async () => {
      await sleep(250);
      if (addedJobs().size < jobCount) return false;
      const counts = await Promise.all(['load', 'long'].map((name) => client.queue(name).counts()));
      return counts.every(({ ready, delayed, taken }) => ready + delayed + taken === 0);
    });
    for (const { child } of loads) child.stdin?.end();
    await Promise.all(loads.map(({ ended }) => ended));

    const idle_s = checkHolds(log.lease, 'counter');
    const counter = await client.cache().get('counter');
    const [acknowledged, indefinite] = [log.incremented.length, log.indefinite.length];
    process.stdout.write(
      `seed ${SEED}, ${signal}, ${proxy ? 'through nginx' : 'without a proxy'}: ${log.lease.length} leases, ` +
        `${log.renewed.length} renewals, ${log.lost.length} lost leases and jobs; ` +
        `the lock was idle for at most ${idle_s.toFixed(2)} s; counter ${counter} after ${acknowledged} acknowledged, ` +
        `${indefinite} indefinite and ${log.refused.length} refused increments; ` +
        `${addedJobs().size} short jobs in ${log.worked.length} runs, ${longJobs.length} long jobs in ${log.longRun.length} runs\n`,
    );
    checkHolds(log.lease, 'long');
    for (const job of longJobs) checkHolds(log.longRun, job);
    // On a busy machine, a lease or a visibility timeout can really expire.
    expect(log.lost.filter(({ isEarly }) => isEarly || CHECKS_TIMES)).to.deep.equal([]);
    expect(new Set(log.longRun.map(({ name }) => name))).to.deep.equal(new Set(longJobs));
    expect(counter).to.be.within(acknowledged, acknowledged + indefinite);
    expect(new Set(log.incremented.map(({ value }) => value)).size, 'distinct values').to.equal(acknowledged);
    expect(addedJobs().size, 'distinct jobs').to.equal(jobCount);
    expect(new Set(log.worked.map(({ job }) => job))).to.deep.equal(addedJobs());
    const staleFence = { 'concord-fence': `counter:${log.lease.find(({ name }) => name === 'counter')?.token}` };
    expect(await firstGateway().json('PUT /keys/counter', 0, staleFence)).to.include({ code: 'FENCED' });
    if (!CHECKS_TIMES) return;
    expect(log.longRun, 'the runs of long jobs').to.have.length(longJobs.length);
    if (signal === 'SIGTERM') expect(idle_s, 'the longest idle time of the lock, in s').to.be.at.most(IDLE_S_MAX);
  }

  it('keeps leases and extended jobs exclusive, and loses no job, while gateways and nodes restart gracefully', () =>
    restartUnderLoad('SIGTERM'));

  it('keeps leases and extended jobs exclusive, and loses no job, while gateways and nodes are killed', () =>
    restartUnderLoad('SIGKILL'));
});
