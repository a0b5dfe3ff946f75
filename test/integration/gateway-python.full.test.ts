/** Tests the Python examples, and the guarantees for HTTP callers while real nodes and gateways are killed. */
import { type ChildProcess, execFile } from 'node:child_process';
import { join } from 'node:path';
import { createInterface } from 'node:readline';
import type { Readable } from 'node:stream';
import { setTimeout as sleep } from 'node:timers/promises';
import { promisify } from 'node:util';
import { expect } from 'chai';
import { findFreeAddresses } from '../../tui/supervisor/ports.js';
import { RandomChoices } from '../differential/random-choices.js';
import { projectRoot } from '../mutations/project-files.js';
import { canRun, describeIf } from '../support/conditional-tests.js';
import { useSharedCluster } from '../support/processes/cluster.js';
import { GatewayProcess } from '../support/processes/gateway.js';
import { until } from '../support/until.js';

const SEED = Number(process.env['PROPERTY_SEED'] ?? 1);
const JOBS_PER_FAULT = 1000;
const INCREMENTS_PER_FAULT = 20;
const PROGRESS_TIMEOUT_MS = 120_000;

/** The events of all gateway_load.py processes. Times are seconds of CLOCK_MONOTONIC. A job is its id and its body. */
class LoadLog {
  readonly lease: { token: number; start: number; end: number }[] = [];
  readonly holding: { url: string }[] = [];
  readonly orphaned: { token: number; at: number }[] = [];
  readonly incremented: { value: number }[] = [];
  readonly indefinite: object[] = [];
  readonly refused: object[] = [];
  readonly added: { jobs: string[] }[] = [];
  readonly worked: { job: string }[] = [];
}

function checkLeases({ lease, orphaned }: LoadLog): void {
  // A grant that arrives after its expiry is never valid.
  const valid = lease.filter(({ start, end }) => start < end).sort((a, b) => a.start - b.start);
  for (const [index, later] of valid.entries()) {
    const earlier = valid[index - 1] ?? { token: 0, end: 0 };
    expect(later.start, `the start of lease ${later.token}`).to.be.at.least(earlier.end);
    expect(later.token).to.be.above(earlier.token);
  }
  const survivors = valid.filter(({ token, end }) => orphaned.some((kill) => kill.token === token && kill.at < end));
  expect(survivors, 'the leases that outlived their gateway').to.have.length(1);
}

// On macOS, processes share `time.monotonic()` only since Python 3.10.
const PYTHON = { 'Python 3.10': canRun('python3', '-c', 'import sys; assert sys.version_info >= (3, 10)') };

describeIf(PYTHON, 'Python programs on the HTTP gateway', function () {
  const shared = useSharedCluster();
  this.timeout(400_000);
  const gatewayByUrl = new Map<string, GatewayProcess>();
  const programs: ChildProcess[] = [];
  const crashes: unknown[] = [];
  const firstGateway = () => [...gatewayByUrl.values()][0] as GatewayProcess;

  async function startGateway(url: string): Promise<void> {
    const gateway = new GatewayProcess(shared().cluster.addresses, ['--listen', new URL(url).host]);
    gatewayByUrl.set(url, gateway);
    await gateway.ready();
  }

  /** `ended` rejects unless the program exits with code 0. */
  function runPython(path: string, args: string[], onLine: (line: string) => void) {
    const env = {
      ...process.env,
      PYTHONPATH: join(projectRoot(), 'configs/gateway'),
      CONCORD_GATEWAY: [...gatewayByUrl.keys()].join(),
      CONCORD_SECRET: '',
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
    await Promise.all((await findFreeAddresses(2)).map((address) => startGateway(`http://${address}`)));
  });
  afterEach(async () => {
    for (const child of programs.splice(0)) child.kill('SIGKILL');
    crashes.length = 0;
    await shared().client.cache().delete('counter', { durability: 'quorum' });
  });
  after(() => Promise.all([...gatewayByUrl.values()].map((gateway) => gateway.stop())));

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

  it('keeps leases exclusive, and loses no increment and no job, while nodes and gateways are killed', async () => {
    const { cluster, client } = shared();
    const random = new RandomChoices(SEED);
    const log = new LoadLog();
    const loads = ['a', 'b', 'c', 'd'].map((name) =>
      runPython('test/python/gateway_load.py', [name], (line) => {
        const event = JSON.parse(line);
        log[event.kind as keyof LoadLog].push(event);
      }),
    );
    const addedJobs = () => new Set(log.added.flatMap(({ jobs }) => jobs));

    function waitForMore(kind: keyof LoadLog, count: number): Promise<void> {
      const target = log[kind].length + count;
      return waitUntil(`the log has ${target} "${kind}" events`, () => log[kind].length >= target);
    }
    /** Resolves in the first half of the new jobs, so that the fault interrupts producers and workers. */
    function startJobs(): Promise<void> {
      for (const load of loads) load.send(`add ${JOBS_PER_FAULT / loads.length}`);
      return waitForMore('worked', 100 + random.below(JOBS_PER_FAULT / 2 - 100));
    }
    async function killNode(select: () => Promise<string> | string): Promise<void> {
      await startJobs();
      const id = await select();
      await cluster.kill(id);
      await waitForMore('incremented', INCREMENTS_PER_FAULT);
      await cluster.start(id);
    }
    async function killGateway(url: string, onKilled = () => {}): Promise<void> {
      await startJobs();
      await gatewayByUrl.get(url)?.stop('SIGKILL');
      onKilled();
      await startGateway(url);
      await waitForMore('incremented', INCREMENTS_PER_FAULT);
    }
    async function killGatewayOfHolder(): Promise<void> {
      const holder = random.pick(loads);
      holder.send('hold');
      await waitForMore('holding', 1);
      await killGateway(log.holding[0]?.url ?? '', () => holder.send('killed'));
    }

    const faults = [
      () => killNode(() => cluster.leader('c')),
      () => killNode(() => cluster.leader('s0')),
      () => killNode(() => random.pick([...cluster.nodes.keys()])),
      () => killGateway(random.pick([...gatewayByUrl.keys()])),
      killGatewayOfHolder,
    ];
    const jobCount = faults.length * JOBS_PER_FAULT;
    while (faults.length > 0) await faults.splice(random.below(faults.length), 1)[0]?.();
    await waitUntil('all jobs are added and the queue is empty', async () => {
      await sleep(250);
      if (addedJobs().size < jobCount) return false;
      const { ready, delayed, taken } = await client.queue('load').counts();
      return ready + delayed + taken === 0;
    });
    for (const { child } of loads) child.stdin?.end();
    await Promise.all(loads.map(({ ended }) => ended));

    const counter = await client.cache().get('counter');
    const [acknowledged, indefinite] = [log.incremented.length, log.indefinite.length];
    process.stdout.write(
      `seed ${SEED}: ${log.lease.length} leases; counter ${counter} after ${acknowledged} acknowledged, ` +
        `${indefinite} indefinite and ${log.refused.length} refused increments; ` +
        `${addedJobs().size} jobs in ${log.worked.length} deliveries\n`,
    );
    checkLeases(log);
    expect(counter).to.be.within(acknowledged, acknowledged + indefinite);
    expect(new Set(log.incremented.map(({ value }) => value)).size, 'distinct values').to.equal(acknowledged);
    expect(addedJobs().size, 'distinct jobs').to.equal(jobCount);
    expect(new Set(log.worked.map(({ job }) => job))).to.deep.equal(addedJobs());
    const staleFence = { 'concord-fence': `counter:${log.orphaned[0]?.token}` };
    expect(await firstGateway().json('PUT /keys/counter', 0, staleFence)).to.include({ code: 'FENCED' });
  });
});
