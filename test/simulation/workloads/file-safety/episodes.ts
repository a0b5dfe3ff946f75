/** Situations in which files have fewer copies than Raft groups have replicas. Each begins on a settled cluster. */
import { RestoredCluster } from '../../checkers/features/restored-cluster.js';
import { InvariantViolation } from '../../checkers/invariant-violation.js';
import { takeBackup } from '../../cluster/backup.js';
import { Operator } from '../../cluster/operator.js';
import { Nemesis } from '../../faults/nemesis.js';
import { CheckedCluster } from './checked-cluster.js';

const MEMBERS_MAX = 5;
/** The longest time for which an episode's condition lasts, in ms. */
const HOLD_MS_MAX = 5000;

export const EPISODES = {
  'nodes join': async (run) => {
    const { cluster, dice, members } = run;
    const count = Math.min(MEMBERS_MAX - members.length, Math.max(3 - members.length, 1 + dice.below(2)));
    const joiners = Array.from({ length: count }, (_, i) => `n${cluster.ids.length + 1 + i}`);
    slowLinksTo(run, joiners);
    for (const id of joiners) cluster.join(id);
    if (count > 0) cluster.count(`join to ${members.length === 1 ? 'one node' : 'several nodes'}`);
    await run.waitFor(() => run.findPlacementChange());
    const [first = ''] = members;
    if (dice.happens(0.3)) await fillDisk(run, joiners.at(-1) ?? first);
    else if (members.length === 1 && dice.happens(0.4)) await removeByForce(run, first);
    await hold(run);
  },

  'a member leaves': async (run) => {
    const id = pickMember(run);
    if (run.dice.happens(0.5)) eraseFiles(run, pickMembersExcept(run, id));
    await request(run, 'member.leave', [id]);
    await hold(run);
  },

  'a member is removed by force': async (run) => {
    await removeByForce(run, pickMember(run));
  },

  'a member with last copies is removed by force': async (run) => {
    const id = pickMember(run);
    const others = run.members.filter((other) => other !== id);
    eraseFiles(run, others);
    await run.waitFor(() => run.findPlacementChange());
    await run.cluster.advance(run.dice.between(0, HOLD_MS_MAX));
    await removeByForce(run, id);
  },

  'nodes restart without their files': async (run) => {
    const { cluster, dice } = run;
    const erased = pickMembersExcept(run, pickMember(run));
    eraseFiles(run, erased);
    await cluster.advance(dice.between(0, HOLD_MS_MAX));
    // The next process must not trust a report that the previous one did not complete.
    for (const id of erased.filter(() => dice.happens(0.3))) {
      cluster.cutPower(id);
      cluster.start(id);
    }
    await hold(run);
  },

  'a disk is full': async (run) => {
    const id = pickMember(run);
    if (run.dice.happens(0.5)) {
      eraseFiles(run, [id]);
      await run.waitFor(() => run.findPlacementChange());
    }
    await fillDisk(run, id);
    await hold(run);
  },

  'zones change': async (run) => {
    const { cluster, dice } = run;
    if (dice.happens(0.5)) eraseFiles(run, [pickMember(run)]);
    for (const id of run.members.filter(() => dice.happens(0.7))) {
      cluster.kill(id);
      cluster.zones.set(id, dice.pick(['a', 'b', 'c', '']));
      cluster.start(id);
      cluster.count('zone changed');
      await cluster.advance(dice.between(0, 3000));
    }
    await hold(run);
  },

  'the replication factor changes': async (run) => {
    const { cluster, dice } = run;
    if (dice.happens(0.5)) eraseFiles(run, [pickMember(run)]);
    for (const replicas of [dice.pick([1, 2, 5]), dice.pick([3, 5])]) {
      await request(run, 'shard.replicas', [replicas]);
      cluster.count('replication factor changed');
      await hold(run);
    }
  },

  'random faults': async (run) => {
    const { cluster, config, members } = run;
    const nemesis = new Nemesis({ cluster, config, clients: () => [] });
    if (run.dice.happens(0.5)) eraseFiles(run, [pickMember(run)]);
    nemesis.start();
    await cluster.advance(HOLD_MS_MAX);
    nemesis.stop();
    cluster.onNodeExit = () => {};
    for (const id of members) {
      cluster.resume(id);
      cluster.start(id);
    }
  },
} satisfies Record<string, (run: CheckedCluster) => Promise<void>>;

export type EpisodeName = keyof typeof EPISODES;

/** Returns a single-node cluster that has started from a backup. Some backups lack the contents of a few files. */
export async function restoreFromBackup(run: CheckedCluster): Promise<CheckedCluster> {
  const { cluster, config, dice, uploader, checker } = run;
  const omittedShare = dice.pick([0, 0, 0.2]);
  const roots = [...new Set(checker.versions.map(({ root }) => root))].filter(() => !dice.happens(omittedShare));
  const chunks = roots.flatMap((root) => uploader.chunksByRoot.get(root) ?? []);
  const backup = await run.withClient((client) => takeBackup(client, cluster.groups, chunks));
  const restored = new CheckedCluster(await RestoredCluster.from(cluster, backup), config, dice, uploader);
  cluster.count('restored backup');
  await restored.waitFor(() => restored.findPlacementChange());
  return restored;
}

/** Destroys a node and removes it, as `remove --force` does. */
async function removeByForce(run: CheckedCluster, id: string): Promise<void> {
  const { cluster, checker } = run;
  checker.check();
  const hasLastCopies = checker.versions.some(
    (version) => `${checker.holdersOf(version).filter((holder) => run.members.includes(holder))}` === id,
  );
  cluster.count(hasLastCopies ? 'forced removal with last copies' : 'forced removal');
  cluster.retire(id);
  await cluster.advance(run.dice.between(0, HOLD_MS_MAX));
  await request(run, 'member.leave', [id]);
}

/** Restarts nodes with their file directories erased. They then fetch the files over slow links. */
function eraseFiles(run: CheckedCluster, ids: readonly string[]): void {
  const { cluster } = run;
  slowLinksTo(run, ids);
  for (const id of ids) {
    cluster.kill(id);
    run.checker.check();
    cluster.note(`${id} loses its files`);
    cluster.machine(id).erase(`/${id}/files`);
    cluster.start(id);
    cluster.count('files erased');
  }
}

async function fillDisk(run: CheckedCluster, id: string): Promise<void> {
  run.cluster.note(`the disk of ${id} fills up`);
  run.cluster.disk(id).faults.setFreeSpace(run.dice.pick([0, 20_000, 400_000]));
  await hold(run);
}

function slowLinksTo({ cluster, dice }: CheckedCluster, ids: readonly string[]): void {
  const bytes_per_ms = dice.pick([20, 20, 60, 300]);
  for (const to of ids) for (const from of [...cluster.ids, ...ids]) cluster.network.throttle(from, to, bytes_per_ms);
}

/** Sends a command of the operator, which must succeed. @throws InvariantViolation */
async function request({ cluster }: CheckedCluster, ...command: Parameters<Operator['request']>): Promise<void> {
  const code = await cluster.result(new Operator(cluster).request(...command));
  if (code !== 'ok') throw new InvariantViolation(`${command.join(' ')} failed with ${code}`);
}

function hold({ cluster, dice }: CheckedCluster): Promise<void> {
  return cluster.advance(dice.fraction() * HOLD_MS_MAX);
}

function pickMember({ members, dice }: CheckedCluster): string {
  return members[dice.below(members.length)] ?? '';
}

/** Returns a random selection of at least one member. */
function pickMembersExcept({ members, dice }: CheckedCluster, spared: string): string[] {
  return members.filter((id) => id !== spared).filter((_, i) => i === 0 || dice.happens(0.7));
}
