/**
 * Runs a seed of the `file-safety` workload: a few random episodes that each leave files with too few copies for a
 * while. `ToleranceChecker` rejects a verdict that is too high at any time, and `settle` one that stays too low.
 * The last episode purges files and lets others expire.
 */
import { FILE_SETTINGS } from '../../../../node/files/settings.js';
import type { SimulatedCluster } from '../../cluster/cluster.js';
import { Dice, type SeedConfig } from '../../seeds/seed-config.js';
import type { SeedResult } from '../../seeds/seed-run.js';
import { CheckedCluster } from './checked-cluster.js';
import { EPISODES, type EpisodeName, restoreFromBackup } from './episodes.js';
import { runErasureEpisode } from './erasure-episode.js';
import { Uploader } from './uploader.js';

const EPISODES_PER_SEED = 2;
const INITIAL_CHANGES = 12;
const RESTORE_SEED_SHARE = 0.25;
/** A report lists up to 1,000 missing versions, and a node that lacks more needs another mechanism. */
const MANY_FILES = 1100;
const MANY_FILES_SEED_SHARE = 0.03;

/** @throws InvariantViolation */
export async function runFileSafety(seed: number, cluster: SimulatedCluster, config: SeedConfig): Promise<SeedResult> {
  const dice = new Dice(cluster.streams.get('episodes'));
  const uploader = new Uploader(new Dice(cluster.streams.get('workload')));
  const original = new CheckedCluster(cluster, config, dice, uploader);
  let current = original;
  cluster.start(...cluster.ids);
  await original.settle();
  if (dice.happens(MANY_FILES_SEED_SHARE)) await original.uploadSmallFiles(MANY_FILES);
  await original.checkOrdinaryChanges(INITIAL_CHANGES);
  const restoreAt = dice.happens(RESTORE_SEED_SHARE) ? dice.below(EPISODES_PER_SEED) : -1;
  try {
    for (let i = 0; i < EPISODES_PER_SEED; i++) {
      if (i === restoreAt) current = await restoreFromBackup(current);
      const names = Object.keys(EPISODES) as [EpisodeName];
      // The last episode rotates, so that a few consecutive seeds reach all of them.
      const chosen = i < EPISODES_PER_SEED - 1 ? dice.pick(names) : (names[seed % names.length] as EpisodeName);
      // The other episodes need a cluster that survives a failure.
      const name = current.members.length < 3 ? 'nodes join' : chosen;
      current.cluster.note(`episode: ${name}`);
      await current.runWithUploads(() => EPISODES[name](current));
      await current.settle();
      await current.checkOrdinaryChanges(3);
    }
    await current.readFiles();
    // A restored cluster has the default settings.
    await runErasureEpisode(current, ((current === original && config.files) || FILE_SETTINGS).keep_ms);
  } finally {
    if (current !== original) {
      for (const line of current.cluster.trace) cluster.trace.push(`restored: ${line}`);
      for (const [event, count] of current.cluster.faultCounts) cluster.count(event, count);
    }
  }
  const times = [...new Set([cluster.time, current.cluster.time])];
  return {
    seed,
    isInconclusive: false,
    commands: uploader.attempted,
    succeeded: uploader.succeeded,
    simulated_ms: times.reduce((sum, time) => sum + time.now(), 0),
    events: times.reduce((sum, time) => sum + time.eventCount, 0),
    faults: cluster.faultCounts,
    trace: cluster.trace,
  };
}
