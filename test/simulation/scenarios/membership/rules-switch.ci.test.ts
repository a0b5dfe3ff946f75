/** Tests that every Raft group switches to the newest rules without a write, and before it serves a read. */
import { expect } from 'chai';
import { ROWS_VERSION } from '../../../../node/engine/tables/row-store.js';
import { NEWEST_ENTRY_VERSION } from '../../../../node/raft/entry-batch.js';
import { GroupMachine } from '../../../../node/state-machine/group-machine.js';
import type { ConcordError } from '../../../../protocol/errors.js';
import { isRetired, OPERATIONS, type OperationName } from '../../../../protocol/schema/operations.js';
import { getOrInsert } from '../../../../protocol/util/maps.js';
import { OLDEST_PEER_ENTRY_VERSION } from '../../../../protocol/wire/version-floor.js';
import { RandomChoices } from '../../../differential/random-choices.js';
import { ValueGenerator } from '../../../differential/value-generator.js';
import { patch } from '../../../support/stub.js';
import { RestoredCluster } from '../../checkers/features/restored-cluster.js';
import { takeBackup } from '../../cluster/backup.js';
import { SimulatedCluster } from '../../cluster/cluster.js';
import { Operator } from '../../cluster/operator.js';
import { makeLeader, membersOf, STEP_TIMEOUT_MS } from '../scenario-helpers.js';

const READS = Object.entries(OPERATIONS).filter(([, operation]) => operation.kind === 'read' && !isRetired(operation));
const ORDINARY_VALUES = { hints: [], boundaryChance: 0, unusualChance: 0, names: ['jobs'] };
/** Far less than the disk reserve, but enough for a node to start. */
const NEARLY_FULL_BYTES = 4096;
const SEEDS = [1, 2, 3];

/** Starts a cluster whose member n3 runs the previous release, and waits until the cluster is idle. */
async function startOutdatedCluster(seed: number, nodeIds = ['n1', 'n2', 'n3']): Promise<SimulatedCluster> {
  const cluster = new SimulatedCluster(seed, { nodeIds });
  cluster.machine('n3').entriesVersion = OLDEST_PEER_ENTRY_VERSION;
  cluster.start(...cluster.ids);
  await makeLeader(cluster, 'n1', 'c');
  await cluster.advance(STEP_TIMEOUT_MS);
  return cluster;
}

function upgradeN3(cluster: SimulatedCluster): void {
  cluster.kill('n3');
  cluster.machine('n3').entriesVersion = NEWEST_ENTRY_VERSION;
  cluster.start('n3');
}

/** Each function returns at the moment at which the last node's process begins. */
const STARTS: Readonly<Record<string, (seed: number) => Promise<SimulatedCluster>>> = {
  'a new cluster': async (seed) => {
    const cluster = new SimulatedCluster(seed);
    cluster.start(...cluster.ids);
    return cluster;
  },
  'a cluster that is restored from a backup with older rules': async (seed) => {
    const source = await startOutdatedCluster(seed);
    const backup = await source.result(takeBackup(await source.result(source.client('backup')), source.groups));
    return await RestoredCluster.from(source, backup);
  },
  'a cluster whose last member is upgraded': async (seed) => {
    const cluster = await startOutdatedCluster(seed);
    upgradeN3(cluster);
    return cluster;
  },
  'a cluster whose members all restart for an upgrade': async (seed) => {
    const cluster = await startOutdatedCluster(seed);
    for (const id of ['n1', 'n2']) cluster.kill(id);
    upgradeN3(cluster);
    cluster.start('n1', 'n2');
    return cluster;
  },
};

const replicasOf = (cluster: SimulatedCluster) =>
  cluster.ids.flatMap((id) =>
    cluster.groups.filter((group) => cluster.replica(id, group)?.raft.isMember).map((group) => ({ id, group })),
  );

const rulesOf = (cluster: SimulatedCluster) => [
  ...new Set(replicasOf(cluster).map(({ id, group }) => cluster.replica(id, group)?.machine.rules.version)),
];

for (const [title, start] of Object.entries(STARTS))
  describe(title, () => {
    const { read } = GroupMachine.prototype;
    afterEach(() => void patch(GroupMachine.prototype, { read }));

    it('serves every read on the newest rules, from the start and before the first write', async () => {
      for (const seed of SEEDS) {
        const cluster = await start(seed);
        const node = cluster.ids.at(-1) ?? '';
        const client = await cluster.result(cluster.client('reader', { nodes: [cluster.address(node)] }));
        const generator = new ValueGenerator(new RandomChoices(seed));
        const rulesByOperation = new Map<number, Set<number>>();
        patch(GroupMachine.prototype, {
          read(this: GroupMachine, operation, ...rest) {
            getOrInsert(rulesByOperation, operation, () => new Set()).add(this.rules.version);
            return read.call(this, operation, ...rest);
          },
        });
        const failures = await cluster.result(
          Promise.all(
            READS.map(([name, { argument }]) =>
              client.read(name as OperationName, generator.generate(argument, ORDINARY_VALUES) as never, { node }).then(
                () => [],
                ({ code }: ConcordError) => (code === 'UNKNOWN_COMMAND' ? [name] : []),
              ),
            ),
          ),
        );
        expect(failures.flat(), `the unknown reads of seed ${seed}`).to.deep.equal([]);
        // Only a leader serves `line.watch`, and the nodes' own caches also send it before an upgrade.
        for (const [name, { number }] of READS.filter(([name]) => name !== 'line.watch'))
          expect([...(rulesByOperation.get(number) ?? [])], `${name}, seed ${seed}`).to.deep.equal([
            NEWEST_ENTRY_VERSION,
          ]);
      }
    });

    it('switches and checkpoints every replica without a client, and then stays idle', async () => {
      const cluster = await start(1);
      await cluster.advance(STEP_TIMEOUT_MS);
      expect(rulesOf(cluster)).to.deep.equal([NEWEST_ENTRY_VERSION]);
      for (const { id, group } of replicasOf(cluster))
        expect(cluster.machine(id).checkpoint(group)?.rows, `${group} on ${id}`).to.equal(ROWS_VERSION.newest);

      const listIndexes = () =>
        replicasOf(cluster).map(({ id, group }) => [
          cluster.replica(id, group)?.applied,
          cluster.machine(id).checkpoint(group)?.index,
        ]);
      const before = listIndexes();
      await cluster.advance(STEP_TIMEOUT_MS);
      expect(listIndexes()).to.deep.equal(before);
    });
  });

describe('an idle cluster with an outdated member', () => {
  it('serves reads on the newest rules that this member supports', async () => {
    const cluster = await startOutdatedCluster(1);
    expect(rulesOf(cluster)).to.deep.equal([OLDEST_PEER_ENTRY_VERSION]);
    const client = await cluster.result(cluster.client('reader'));
    for (const node of cluster.ids) expect(await cluster.result(client.queue('jobs').size({ node }))).to.equal(0);
  });

  it('serves reads on the newest rules after an upgrade on full disks', async () => {
    const cluster = await startOutdatedCluster(1);
    for (const id of cluster.ids) cluster.disk(id).faults.setFreeSpace(NEARLY_FULL_BYTES);
    upgradeN3(cluster);
    const client = await cluster.result(cluster.client('reader', { nodes: [cluster.address('n3')] }));
    expect(await cluster.result(client.queue('jobs').peek({ reverse: true, node: 'n3' }))).to.deep.equal([]);
    expect(cluster.node('n3').state().space).not.to.equal('ok');
  });

  it('switches once that member is removed while it is down', async () => {
    const cluster = await startOutdatedCluster(1, ['n1', 'n2', 'n3', 'n4']);
    cluster.kill('n3');
    await cluster.advance(STEP_TIMEOUT_MS);
    expect(await cluster.result(new Operator(cluster).request('member.leave', ['n3']))).to.equal('ok');
    await cluster.until(() => membersOf(cluster) === 'n1,n2,n4', 6 * STEP_TIMEOUT_MS);
    await cluster.advance(1000);
    expect(rulesOf(cluster)).to.deep.equal([NEWEST_ENTRY_VERSION]);
  });
});
