/** Tests batches and drills as CI gates for real programs: their verdicts, their reports and their cleanup. */
import { spawn } from 'node:child_process';
import { once } from 'node:events';
import { existsSync, mkdtempSync, readFileSync, rmSync, writeFileSync } from 'node:fs';
import { tmpdir } from 'node:os';
import { join } from 'node:path';
import { expect } from 'chai';
import { pollUntil } from '../../../tui/platform/control-flow.js';
import { readCommandLine } from '../../../tui/supervisor/processes.js';
import { CLI_PROGRAM } from '../../support/processes/programs.js';

const CONNECT = `import { connect } from '${new URL('../../../protocol/client/index.js', import.meta.url)}';
  const cluster = await connect({ nodes: process.env.CONCORD_NODES.split(','), secret: process.env.CONCORD_SECRET, timeout_ms: 30_000 });`;

const FILES = {
  'worker.mjs': `${CONNECT}
    await cluster.queue('orders').work(async (id) => {
      if (id === 'poison') (console.error('\\x1b[31mcannot ship <poison> ]]>'), process.exit(3));
      await cluster.cache().set('shipped:' + id, true);
    });`,
  'shutdown.mjs': `process.on('SIGTERM', () => eval(process.argv[2]));
    ${CONNECT}
    await cluster.cache().set('ready', true);
    setInterval(() => {}, 1000);`,
  // Each process ignores SIGTERM. One is an orphan in its own session, and one has no environment.
  'stubborn.sh': `trap '' TERM
    "${process.execPath}" -e "const child = child_process.spawn('sh', ['-c', 'trap \\"\\" TERM; exec sleep 300'], { detached: true, stdio: 'ignore' }); child.unref(); console.log(child.pid)" > pids
    env -i sleep 300 & echo $! $$ >> pids
    mv pids started; wait`,
};

describe('the apps of batches and drills', function () {
  this.timeout(120_000);
  let directory: string;
  const read = (name: string) => readFileSync(join(directory, name), 'utf8');

  beforeEach(() => {
    directory = mkdtempSync(join(tmpdir(), 'apps-'));
    for (const [name, text] of Object.entries(FILES)) writeFileSync(join(directory, name), text);
  });
  afterEach(() => rmSync(directory, { recursive: true, force: true, maxRetries: 5 }));

  function launch(word: 'run' | 'drill', batch: object | string, args: readonly string[] = [], env = {}) {
    const file = join(directory, 'b.yaml');
    writeFileSync(
      file,
      typeof batch === 'string' ? batch : JSON.stringify({ version: 1, temp: { nodes: 1 }, ...batch }),
    );
    const options = ['--junit', join(directory, 'report.xml'), '--timeout', '30s', ...args];
    if (word === 'drill') options.push('--recordings', directory);
    const child = spawn(process.execPath, [CLI_PROGRAM, word, file, ...options], { env: { ...process.env, ...env } });
    let output = '';
    for (const stream of [child.stdout, child.stderr]) stream.on('data', (chunk) => (output += chunk));
    return Object.assign(
      once(child, 'close').then(([code]) => ({ code, output })),
      { child },
    );
  }

  const worker = { run: 'node worker.mjs' };
  const shipped = (id: number) => ({ run: `read shipped:${id}`, expect: true, within: '60s' });

  for (const word of ['run', 'drill'] as const) {
    it(`passes the manual's file with \`${word}\``, async () => {
      const manual = readFileSync(new URL('../../../../tui/docs/batches.md', import.meta.url), 'utf8');
      const [, example = ''] = /## Apps\n[\s\S]*?```yaml\n([\s\S]*?)```/.exec(manual) ?? [];
      const { code, output } = await launch(word, example);
      expect(code, output).to.equal(0);
      expect(read('report.xml'))
        .to.include('name="app worker-2"')
        .and.not.match(/<error|<failure/);
    });

    it(`stops \`${word}\` if an app crashes, and reports its last lines as text`, async () => {
      const steps = ['produce orders poison', { sleep: '5m' }];
      const { code, output } = await launch(word, { apps: { worker }, steps, finally: ['size orders'] });
      expect(code, output).to.equal(1);
      expect(output).to.match(/ok .* size orders/);
      expect(output).to.include('app worker exited with code 3').and.include('| cannot ship <poison> ]]>\n');
      expect(read('report.xml')).to.match(
        /<failure message="exited with code 3">.*cannot ship &#60;poison&#62; ]]&#62;</,
      );
    });

    it(`applies every fault of an app in \`${word}\``, async () => {
      const withoutWorker = (fault: string, repair: string, id: number) => [
        ...[`${fault} worker`, `produce orders ${id}`, { sleep: '500ms' }],
        ...[{ run: `read shipped:${id}`, expect: { empty: true } }, `${repair} worker`, shipped(id)],
      ];
      const steps = [
        ...[...withoutWorker('pause', 'resume', 1), ...withoutWorker('partition', 'heal', 2)],
        ...[{ run: 'start worker', expect: { error: 'ALREADY' } }, 'restart worker-1'],
        ...[...withoutWorker('stop', 'start', 3), 'kill worker-1', 'partition worker-2', 'pause worker-2'],
      ];
      const { code, output } = await launch(word, {
        apps: { worker: { ...worker, count: 2 } },
        drill: { outage: '60s' },
        steps,
      });
      expect(code, output).to.equal(0);
    });
  }

  for (const [app, expected] of [
    [{ run: 'sleep 4', exits: true }, 'all 2 steps passed'],
    [{ run: 'sleep 4; exit 2', exits: true }, 'app a exited with code 2'],
    [{ run: 'true' }, 'app a exited with code 0, but does not have `exits: true`'],
    [{ run: 'node missing.mjs' }, 'Cannot find module'],
    [{ run: 'kill -9 $$' }, 'app a was terminated by SIGKILL'],
  ] as const)
    it(`reports "${expected}" for ${JSON.stringify(app)}`, async () => {
      const { code, output } = await launch('run', { apps: { a: app }, steps: ['size', 'size'] });
      expect(output).to.include(expected);
      expect(code).to.equal(expected.endsWith('passed') ? 0 : 1);
    });

  it('waits for the client of an app that starts slowly, before it cuts the app off', async () => {
    const apps = { worker: { run: 'sleep 5; node worker.mjs' } };
    const { code, output } = await launch('drill', { apps, drill: { outage: '60s' }, steps: ['partition worker'] });
    expect(code, output).to.equal(0);
  });

  it('cuts off a gateway that has had no request', async () => {
    const apps = { api: { run: `node "${CLI_PROGRAM}" gateway --listen 127.0.0.1:0` } };
    const steps = [{ sleep: '2s' }, 'partition api'];
    const { code, output } = await launch('run', { apps, steps });
    expect(code, output).to.equal(0);
  });

  it('reports what `partition` has waited for if an app never connects', async () => {
    const steps = [{ run: 'partition a', within: '2s' }];
    const { code, output } = await launch('run', { apps: { a: { run: 'sleep 300' } }, steps });
    expect(output).to.match(/NO_SUCH_CLIENT.* waited [\d.]+ m?s for app a to connect/);
    expect(code).to.equal(1);
  });

  for (const [step, handler, expected] of [
    ['stop a', 'missing()', 'app a failed to shut down after SIGTERM: it exited with code 1'],
    ['restart a', 'process.exit(3)', 'app a failed to shut down after SIGTERM: it exited with code 3'],
    ['stop a', 'process.exit(0)', 'all 2 steps passed'],
    ['size', 'process.exit(3)', 'all 2 steps passed'],
  ] as const)
    it(`reports "${expected}" for \`${step}\` if SIGTERM runs ${handler}`, async () => {
      const steps = [{ run: 'read ready', expect: true, within: '60s' }, step];
      const { code, output } = await launch('run', { apps: { a: { run: `node shutdown.mjs '${handler}'` } }, steps });
      expect(output).to.include(expected);
      expect(code).to.equal(expected.endsWith('passed') ? 0 : 1);
    });

  it('lists the apps if a step names neither a node nor an app', async () => {
    const { output } = await launch('run', { apps: { worker: { ...worker, count: 2 } }, steps: ['kill wroker-1'] });
    expect(output).to.include('the nodes are n1').and.include('The apps are worker-1 and worker-2.');
  });

  it('suggests a step for a temporary cluster, and no command that would start another', async () => {
    const { output } = await launch('run', { steps: ['partition --client absent'] });
    expect(output).to.include('find its ID with `sessions`.');
  });

  it('gives an app the temporary cluster and no secret, whatever the runner has inherited', async () => {
    const inherited = { CONCORD_NODES: 'inherited', CONCORD_CONNECT: 'inherited', CONCORD_SECRET: 'inherited' };
    const apps = { a: { run: `env > env; node "${CLI_PROGRAM}" produce seen $CONCORD_CLIENT_ID`, exits: true } };
    const steps = [{ run: 'size seen', expect: 1, within: '60s' }];
    const { code, output } = await launch('run', { apps, steps }, [], inherited);
    expect(code, output).to.equal(0);
    expect(read('env'))
      .to.include('CONCORD_CLIENT_ID=a\n')
      .and.not.match(/=inherited|CONCORD_SECRET/);
  });

  it('starts no app with --check or --readonly', async () => {
    const batch = { apps: { a: { run: 'touch started', exits: true } }, steps: ['size'] };
    expect((await launch('run', batch, ['--check'])).code).to.equal(0);
    for (const word of ['run', 'drill'] as const)
      expect((await launch(word, batch, ['--readonly'])).output).to.include('NOT_ALLOWED');
    expect(existsSync(join(directory, 'started'))).to.equal(false);
  });

  for (const signal of ['SIGTERM', 'SIGKILL'] as const)
    it(`ends an app and its children after ${signal}, and leaves a report with an error`, async () => {
      const running = launch('run', { apps: { a: { run: 'sh stubborn.sh' } }, steps: [{ sleep: '5m' }] });
      await pollUntil(() => existsSync(join(directory, 'started')), 60_000, 50);
      const pids = read('started').trim().split(/\s+/).map(Number);
      const countAlive = () => pids.filter((pid) => readCommandLine(pid) !== null).length;
      expect(countAlive()).to.equal(3);
      running.child.kill(signal);
      await running;
      if (signal === 'SIGKILL') await pollUntil(() => countAlive() === 0, 30_000, 50);
      expect(countAlive()).to.equal(0);
      expect(read('report.xml')).to.include('<error');
    });

  it('replaces the report of an earlier run if a file is invalid', async () => {
    for (const word of ['run', 'drill'] as const) {
      writeFileSync(join(directory, 'report.xml'), 'stale');
      expect((await launch(word, { steps: ['kil leader'] })).code).to.equal(2);
      expect(read('report.xml')).to.match(/<error message="[^"]*b\.yaml:1:/);
    }
  });

  it('replaces the report of an earlier run if an option is invalid', async () => {
    for (const [word, ...args] of [
      ['run', '--connect', 'no:port'],
      ['drill', '--set', 'novalue'],
      ['run', '--unknown'],
    ] as const) {
      writeFileSync(join(directory, 'report.xml'), 'stale');
      expect((await launch(word, { steps: ['size'] }, args)).code).to.equal(2);
      expect(read('report.xml')).to.include('<error');
    }
  });

  it("aims at the focused Raft group, with a drill's variables from --set", async () => {
    const transfers = ['n1 --group drill', 'n3 --group jobs', 'n3 --group jobs'].map((args) => ({
      run: `transfer ${args}`,
      within: '30s',
    }));
    const steps = [...transfers, `focus \${queue}`, 'kill leader'];
    const batch = { temp: true, drill: { outage: '60s' }, vars: { queue: 'drill' }, steps };
    const { code, output } = await launch('drill', batch, ['--set', 'queue=jobs']);
    expect(code, output).to.equal(0);
    expect(output).to.include('n3 is already the leader of s1').and.include('killed n3 (the leader of s1)');
    expect(output).to.include('n3 led s1');
  });
});
