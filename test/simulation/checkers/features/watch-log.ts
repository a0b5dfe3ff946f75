/** Replays a shard's log for the watch workload: records the states of its keys, and checks its ephemeral keys. */
import { CoherenceService } from '../../../../node/services/cache/coherence-service.js';
import type { GroupMachine } from '../../../../node/state-machine/group-machine.js';
import { decode } from '../../../../protocol/encoding/codec.js';
import type { FeatureContext } from '../../workloads/features/context.js';
import { InvariantViolation } from '../invariant-violation.js';
import type { KeyState } from './watch-check.js';

/** The workload writes keys with this prefix only as ephemeral keys without an expiry. */
export const EPHEMERAL_PREFIX = 'e/';

/** Returns the states of each key. Call it after all sessions have ended. @throws InvariantViolation */
export function replayKeyStates(context: FeatureContext, group: string, keys: readonly string[]) {
  const absent: KeyState = { index: 0, version: 0, value: undefined, hasExpiry: false };
  const statesByKey = new Map(keys.map((key) => [key, [absent]]));
  const sessionByKey = new Map<string, number>();
  let finalMachine: GroupMachine | undefined;
  context.completedCommands(group, ({ index }, completed, machine) => {
    finalMachine = machine;
    for (const { operation, name, session } of completed)
      if (operation === 'line.bind') sessionByKey.set(name, session);
      else if (operation === 'line.write') sessionByKey.delete(name);
    const store = directoryOf(machine).keys;
    for (const [key, states] of statesByKey) {
      const version = store.versionOf(key);
      if (version === states.at(-1)?.version) continue;
      const bytes = store.valueOf(key);
      const value = bytes === null ? undefined : String(decode(bytes));
      states.push({ index, version, value, hasExpiry: (store.find(key)?.expires ?? 0) > 0 });
      const session = sessionByKey.get(key);
      if (value !== undefined || session === undefined) continue;
      if (machine.hasLane(session))
        throw new InvariantViolation(`Ephemeral keys: entry ${index} deleted ${key} of the open session ${session}`);
      sessionByKey.delete(key);
      context.recordCoverage('ephemeral key of an ended session');
    }
  });
  if (sessionByKey.size > 0)
    throw new InvariantViolation(`Ephemeral keys: ${[...sessionByKey.keys()].join()} outlived their sessions`);
  if (finalMachine !== undefined) checkNothingRemains(finalMachine, keys);
  return statesByKey;
}

function checkNothingRemains(machine: GroupMachine, keys: readonly string[]): void {
  const directory = directoryOf(machine);
  const { cache_watches, cache_ephemeral_keys } = machine.resourceUsage();
  const hasRows = cache_watches?.held !== 0 || cache_ephemeral_keys?.held !== 0 || directory.targets.hasDiscarded;
  if (hasRows || keys.some((key) => directory.isWriteThrough(key)))
    throw new InvariantViolation(`Watches: ${machine.group} has rows of watches or bindings after all sessions ended`);
}

function directoryOf(machine: GroupMachine) {
  return (machine.service(CoherenceService) as CoherenceService).arbiter.directory;
}
