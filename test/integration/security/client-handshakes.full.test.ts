/** Counts the TLS handshakes that a client process starts at real nodes, each of which blocks a node for a few ms. */
import { expect } from 'chai';
import { CertifiedCluster } from '../../support/processes/certified-cluster.js';
import { ChildProgram, LIBRARY_PATH } from '../../support/processes/program.js';
import { until } from '../../support/until.js';

const TTL_MS = 6000;
const BLOCK_MS = 3 * TTL_MS;

/** Source text that counts a thread's TLS connections in shared memory, once a node has accepted them. */
const COUNTER = `
  import countedTls from 'node:tls';
  import { getEnvironmentData } from 'node:worker_threads';
  {
    const { connect } = countedTls;
    countedTls.connect = (options) =>
      connect(options).once('connect', () => Atomics.add(getEnvironmentData('handshakes'), 0, 1));
  }`;

/** The program prints each phase's name and its number of handshakes. SIGUSR2 reports the restart of a node. */
const buildProgram = (options: object) => `${COUNTER}
  import { once } from 'node:events';
  import { syncBuiltinESMExports } from 'node:module';
  import { setTimeout as sleep } from 'node:timers/promises';
  import threads from 'node:worker_threads';
  const count = new Int32Array(new SharedArrayBuffer(4));
  threads.setEnvironmentData('handshakes', count);
  threads.Worker = class extends threads.Worker {
    constructor(url, options) {
      super(new URL(String(url).replace(',', ',' + encodeURIComponent(${JSON.stringify(COUNTER)}))), options);
    }
  };
  syncBuiltinESMExports();
  const { connect } = await import(${JSON.stringify(LIBRARY_PATH)});
  const report = (phase) => console.log(phase, Atomics.exchange(count, 0, 0));
  const block = (ms) => Atomics.wait(new Int32Array(new SharedArrayBuffer(4)), 0, 0, ms);
  const cluster = await connect(${JSON.stringify(options)});
  const untilConnected = async () => {
    while (!cluster.members.every(({ connected }) => connected)) await sleep(50);
  };
  const lock = await cluster.lock(cluster.clientId).acquire();
  await untilConnected();
  report('start');
  block(${BLOCK_MS});
  const restarted = once(process, 'SIGUSR2');
  report('blocked');
  await restarted;
  await untilConnected();
  report('failover');
  block(${TTL_MS});
  console.log('blocking');
  block(${BLOCK_MS});
  report('blocked_failover');
  console.log(lock.state);
  await lock.release();
  await cluster.close();`;

describe("a client's TLS handshakes in a cluster of three nodes", function () {
  this.timeout(180_000);
  const programs = new Map<string, ChildProgram>();

  before(async () => {
    await using certified = await CertifiedCluster.make({ nodes: 3 });
    const { cluster, operator, ca } = certified;
    const findLeader = async (former = '') => {
      await until('`c` has a new leader', () => ![former, ''].includes(operator.leaderOf('c')));
      return operator.leaderOf('c');
    };
    const secret = await certified.createUser('app', 'write lock=*');
    const options = { nodes: cluster.addresses, secret, ttl_ms: TTL_MS, timeout_ms: 30_000 };
    programs.set('with', new ChildProgram('--input-type=module', '--eval', buildProgram({ ...options, ca })));
    programs.set('without', new ChildProgram('--input-type=module', '--eval', buildProgram(options)));
    const all = [...programs.values()];
    const untilPrinted = (text: string) => Promise.all(all.map((program) => program.waitForOutput(text)));
    await untilPrinted('start');
    await untilPrinted('blocked');
    const leader = await findLeader();
    await cluster.kill(leader);
    await findLeader(leader);
    await cluster.start(leader);
    for (const program of all) program.process.kill('SIGUSR2');
    await untilPrinted('blocking');
    const nextLeader = await findLeader();
    cluster.pause(nextLeader);
    await untilPrinted('blocked_failover');
    cluster.resume(nextLeader);
    for (const program of all) expect(await program.ended, program.stderr).to.equal(0);
  });

  for (const variant of ['with', 'without'])
    describe(`${variant} \`ca\``, () => {
      const lines = () => programs.get(variant)?.lines ?? [];
      const countOf = (phase: string) =>
        Number(
          lines()
            .find((line) => line.startsWith(`${phase} `))
            ?.split(' ')[1],
        );

      it(`are one for each node at the start${variant === 'with' ? '' : ', and one to read the CA'}`, () => {
        expect(countOf('start')).to.equal(variant === 'with' ? 3 : 4);
      });

      it('are one while the event loop is blocked for three TTLs', () => {
        expect(countOf('blocked')).to.equal(1);
      });

      it('are one for a leader that is killed and restarted, and at most one for a relay at each of the two events', () => {
        expect(countOf('failover')).to.be.within(1, 3);
      });

      it('are at most one for each node, and one more for the leader, if it freezes during a block', () => {
        expect(countOf('blocked_failover')).to.be.within(1, 4);
        expect(lines().at(-1)).to.equal('held');
      });
    });
});
