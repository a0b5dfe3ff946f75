/**
 * Each fault of configs/drills lasts until Prometheus tells of it: the alerts that are meant for it fire, and no others. The queries of the dashboard are answered
 * too. Needs `prometheus` in PATH, and half an hour: `npm run alerts`, or `npm run alerts -- disk-full` for one.
 */
import { copyFileSync, mkdtempSync, rmSync } from 'node:fs';
import { tmpdir } from 'node:os';
import { join } from 'node:path';
import { setTimeout as sleep } from 'node:timers/promises';
import { findFreeAddresses } from '../../tui/cluster/ports.js';
import { TestCluster } from '../integration/cluster.js';
import { until } from '../integration/until.js';
import { projectRoot } from '../mutations/source.js';
import { isReady } from '../soak/ready.js';
import { Programs } from '../upgrade/programs.js';
import { unanswered } from './dashboard.js';
import { Prometheus, type Told } from './prometheus.js';

const IDS = ['n1', 'n2', 'n3', 'n4'];
/** Whatever fires within a minute has fired by then: two scrapes and an evaluation come on top. */
const HOLD_MS = 120_000;
/** Alerts that no fault here causes: they depend on this machine's disk, or on backups. */
const UNRELATED = ['ConcordDiskSlow', 'ConcordDiskLow', 'ConcordBackupMissing'];
const CALM_MS_MAX = 180_000;
const PATIENCE_MS = 120_000;

const tell = (text: string) => void process.stdout.write(`${text}\n`);

// By `exit`, so that what was started ends too.
for (const signal of ['SIGINT', 'SIGTERM'] as const) process.once(signal, () => process.exit(1));

const folder = mkdtempSync(join(tmpdir(), 'concord-alerts-'));
const http = new Map((await findFreeAddresses(IDS.length)).map((address, i) => [IDS[i] ?? '', address]));
await using cluster = await TestCluster.make({
  election_ms: null,
  shards: 4,
  flags: ['--faults'],
  flagsOf: (id) => ['--http', http.get(id) ?? ''],
});
for (const name of ['prometheus.yml', 'alerts.yml'])
  copyFileSync(join(projectRoot(), 'configs/prometheus', name), join(folder, name));
const watched = (...ids: string[]) => new Map(ids.map((id) => [id, http.get(id) ?? '']));
const FIRST = ['n1', 'n2', 'n3'];

await cluster.start();
const client = await cluster.client();
const programs = new Programs([client]);
await using prometheus = await Prometheus.start(folder, watched(...FIRST));

const order = (node: string, word: string, argument: object) => client.admin(word, argument, { node });
const start = async (...ids: string[]) => {
  await cluster.start(...ids);
  for (const id of ids) await until(`${id} is ready`, () => isReady(client, id), undefined, PATIENCE_MS);
};
const cut = async (way: 'both' | 'out') => {
  const leader = await cluster.leader('c');
  await order(leader, 'partition', { peers: FIRST.filter((id) => id !== leader), way });
  return () => order(leader, 'heal', {});
};

const NOTHING: Told = { firing: [], pending: [] };

interface Fault {
  readonly drills: string;
  /** Resolves with what mends it. */
  readonly begin: () => Promise<() => unknown>;
  /** Those that fire within two minutes, and those that wait for longer. */
  readonly told: Told;
}

const FAULTS: readonly Fault[] = [
  {
    drills: 'rolling-restart',
    begin: async () => {
      for (const id of FIRST) {
        await cluster.stop(id);
        await start(id);
      }
      return () => {};
    },
    told: NOTHING,
  },
  {
    drills: 'leader-killed, follower-killed, cache-owner-killed',
    begin: async () => {
      const leader = await cluster.leader('c');
      await cluster.kill(leader);
      return () => start(leader);
    },
    told: { firing: ['ConcordNodeDown'], pending: ['ConcordNothingToSpare'] },
  },
  {
    drills: 'minority-paused',
    begin: async () => {
      const leader = await cluster.leader('c');
      cluster.pause(leader);
      return () => cluster.resume(leader);
    },
    told: { firing: ['ConcordNodeDown'], pending: ['ConcordNothingToSpare'] },
  },
  { drills: 'leader-cut-off', begin: () => cut('both'), told: { firing: [], pending: ['ConcordNothingToSpare'] } },
  { drills: 'leader-cut-one-way', begin: () => cut('out'), told: { firing: [], pending: ['ConcordNothingToSpare'] } },
  {
    drills: 'disk-full',
    begin: async () => {
      const leader = await cluster.leader('c');
      await order(leader, 'fill', {});
      return () => order(leader, 'heal', {});
    },
    told: { firing: ['ConcordDiskFull'], pending: [] },
  },
  {
    drills: 'power-cut',
    begin: async () => {
      await cluster.kill();
      return () => start(...FIRST);
    },
    told: { firing: ['ConcordDown'], pending: [] },
  },
  {
    drills: 'member-replaced',
    begin: async () => {
      await cluster.kill('n3');
      await cluster.join('n4', ['--http', http.get('n4') ?? '']);
      await client.command('member.leave', ['n3']);
      prometheus.watch(watched('n1', 'n2', 'n4'));
      return () => {};
    },
    told: NOTHING,
  },
];

let isWhole = true;
try {
  await sleep(HOLD_MS / 2);
  const missing = await unanswered(prometheus);
  tell(`${missing.length === 0 ? '✓' : '✗'} the dashboard's queries return data ${missing.join('\n  ')}`);
  isWhole &&= missing.length === 0;
  for (const { drills, begin, told } of FAULTS.filter(isAsked)) {
    // One that still waits would go on counting.
    const isCalm = async () => textOf(await prometheus.alerts(UNRELATED)) === textOf(NOTHING);
    await until('no alert is firing or pending', isCalm, undefined, CALM_MS_MAX);
    const mend = await begin();
    await sleep(HOLD_MS);
    const found = await prometheus.alerts(UNRELATED);
    const isSo = JSON.stringify(found) === JSON.stringify(told);
    tell(`${isSo ? '✓' : '✗'} ${drills}: ${textOf(found)}${isSo ? '' : `; expected ${textOf(told)}`}`);
    isWhole &&= isSo;
    await mend();
  }
} finally {
  await programs.stop();
  rmSync(folder, { recursive: true, force: true });
}
process.exitCode = isWhole ? 0 : 1;

/** All of them, or those that the arguments name. */
function isAsked({ drills }: Fault): boolean {
  const names = process.argv.slice(2);
  return names.length === 0 || names.some((name) => drills.includes(name));
}

function textOf({ firing, pending }: Told): string {
  return `${firing.join(' and ') || 'none'} firing, ${pending.join(' and ') || 'none'} pending`;
}
