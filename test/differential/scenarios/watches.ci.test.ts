/** Random arguments rarely name a watched key, so this test drives watches and ephemeral keys between random steps. */
import { expect } from 'chai';
import { encodeSweepEntry, encodeTickEntry } from '../../../node/engine/log-entries.js';
import { RULES_V4 } from '../../../node/engine/rules.js';
import { NEWEST_ENTRY_VERSION } from '../../../node/raft/entry-batch.js';
import { CoherenceService } from '../../../node/services/cache/coherence-service.js';
import { CACHE_LINE_LIMITS, type CacheLineLimits } from '../../../node/services/cache/limits.js';
import { decode, encode } from '../../../protocol/encoding/codec.js';
import type { ArgumentOf, OperationName, ResultOf } from '../../../protocol/schema/operations.js';
import { TAKE_MODE } from '../../../protocol/schema/services/cache.js';
import type { WatchCursor } from '../../../protocol/schema/services/watches.js';
import { declarationOf } from '../clients.js';
import { RandomChoices } from '../random-choices.js';
import { ReplicaPair } from '../replica-pair.js';
import { ALL_OPERATIONS } from '../run.js';
import { DifferentialWorkload } from '../workload.js';

const KEYS = ['a/1', 'a/2', 'a/3', 'ab', 'b'];
const TARGETS = [
  ['', true],
  ['a', true],
  ['a/', true],
  ['a/1', false],
  ['b', false],
] as const;
const LOW_LIMITS = {
  watches_max: 4,
  watch_prefix_lengths_max: 2,
  prefix_changes_max: 3,
  watch_changes_max: 6,
  ephemeral_keys_max: 2,
};

function createShard(seed: number, limits: Partial<CacheLineLimits> = {}, rulesVersion = NEWEST_ENTRY_VERSION) {
  const random = new RandomChoices(seed);
  const pair = new ReplicaPair('s0', { cacheLines: { ...CACHE_LINE_LIMITS, ...limits } });
  const workload = new DifferentialWorkload(random, pair, {
    operations: ALL_OPERATIONS.filter(({ name }) => /^(line|watch)\./.test(name)),
    ...{ names: KEYS, sessionCount: 3, boundaryChance: 0, unusualChance: 0.05, fenceChance: 0 },
    ...{ contentionChance: 0.1, sessionEndChance: 0.15, clockStepChance: 0.5, restartChance: 0.1 },
    clockSteps_ms: [1, 50, 200],
  });
  const observed = new Set<string>();
  const send = <N extends OperationName>(operation: N, name: string, argument: ArgumentOf<N>, session?: number) => {
    const request = { declared: declarationOf(operation), session: session ?? workload.pickSession(), name, argument };
    const outcome = workload.clients.send(request, true);
    observed.add(`${operation} ${outcome?.form === 'rejection' ? outcome.code : outcome?.form}`);
    return outcome?.form === 'result' ? (decode(outcome.bytes) as ResultOf<N>) : undefined;
  };
  pair.rulesVersion = rulesVersion;
  workload.proposeHousekeeping('found');
  workload.proposeHousekeeping('date');
  for (let i = 0; i < 3; i++) workload.clients.openSession();
  return { random, pair, workload, send, observed };
}

function runWatches(seed: number, limits: Partial<CacheLineLimits> = LOW_LIMITS): Set<string> {
  const { random, pair, workload, send, observed } = createShard(seed, limits);
  const cursors = new Map<string, WatchCursor | null>();
  for (let round = 0; round < 40; round++) {
    if (random.chance(0.6)) send('watch.open', '', [random.below(3), ...random.pick(TARGETS)]);
    else send('watch.close', '', [random.below(3)]);
    send('line.bind', random.pick(KEYS), [encode(round), random.pick([0, 0, 40]), null]);
    if (round % 8 === 7) send('line.unbind', '', []);
    for (let i = random.below(5); i > 0; i--)
      send('line.write', random.pick(KEYS), [random.chance(0.3) ? null : encode(i), random.pick([0, 40]), null]);
    if (random.chance(0.3)) pair.restartRebuiltReplica(true);
    for (const key of KEYS) send('line.lookup', key, [false, 0]);
    for (const [name, isPrefix] of TARGETS) {
      const [cursor = null, startsListing, rows = []] =
        send('watch.changes', '', [name, isPrefix, cursors.get(name) ?? null]) ?? [];
      if (startsListing && cursor?.[0] === cursors.get(name)?.[0]) observed.add('restarted listing');
      if (cursor !== null && cursor[2] !== null) observed.add('blocked listing');
      for (const [, , value, hasExpired] of rows) observed.add(hasExpired ? 'expired' : value ? 'set' : 'deleted');
      cursors.set(name, cursor);
    }
    if (random.chance(0.2)) send('line.take', random.pick(KEYS), [random.pick([TAKE_MODE.S, TAKE_MODE.X]), 0]);
    for (let step = 0; step < 3; step++) workload.step();
  }
  pair.restartRebuiltReplica(true);
  pair.compare();
  pair.compareDigests();
  return observed;
}

/** Restarts the rebuilt replica before each entry of the due work. Returns the number of entries. */
function finishDueWork({ pair, workload }: ReturnType<typeof createShard>): number {
  let entries = 0;
  for (; pair.machine.deadline(pair.time) <= pair.time; entries++) {
    pair.restartRebuiltReplica(true);
    workload.clients.propose(encodeTickEntry(), () => 'tick');
  }
  pair.compare();
  pair.compareDigests();
  return entries;
}

describe('a replica that is rebuilt while it has watches and ephemeral keys', () => {
  it('matches a replica that only replays the log, at low limits', () => {
    expect([0, 1, 2, 3, 4, 5].flatMap((seed) => [...runWatches(seed)])).to.include.members([
      ...['watch.open result', 'watch.open WAIT_LIMIT', 'watch.close result'],
      ...['line.bind result', 'line.bind pending', 'line.bind KEY_LIMIT'],
      ...['set', 'deleted', 'expired', 'restarted listing', 'blocked listing'],
    ]);
  });

  it('refuses the same nested prefixes as a replica that only replays the log', () => {
    const observed = [3, 4, 5].flatMap((seed) => [...runWatches(seed, { watch_prefix_depth_max: 2 })]);
    expect(observed).to.include('watch.open WAIT_LIMIT');
  });

  for (const [condition, rules, entries] of [
    ['', NEWEST_ENTRY_VERSION, { recall: 4, keys: 45, changes: 9 }],
    [' under rules 4', RULES_V4, { recall: 2, keys: 2, changes: 3 }],
  ] as const) {
    it(`continues the recall of owned cache lines for a new watch${condition}`, () => {
      const shard = createShard(0, {}, rules);
      shard.pair.withoutComparing(() => {
        for (let i = 0; i < 2100; i++) shard.send('line.take', `k${i}`, [TAKE_MODE.X, 0], 1);
      });
      shard.send('watch.open', '', [1, 'k', true], 2);
      expect(finishDueWork(shard)).to.equal(entries.recall);
      const { directory } = (shard.pair.machine.service(CoherenceService) as CoherenceService).arbiter;
      expect([...directory.keysRecalledFrom(1)]).to.have.length(2100);
    });

    it(`continues to delete an ended session's ephemeral keys, and then the changes of its watch${condition}`, () => {
      const shard = createShard(0, {}, rules);
      const { pair, workload, send } = shard;
      pair.withoutComparing(() => {
        send('watch.open', '', [1, 'k', true], 2);
        for (let i = 0; i < 2100; i++) send('line.bind', `k${i}`, [encode(i), 0, null], 1);
        send('line.take', 'k0', [TAKE_MODE.S, 0], 3);
      });
      const endSession = (id: number) => workload.clients.propose(encodeSweepEntry(4, [id]), () => 'sweep');
      endSession(1);
      expect(finishDueWork(shard)).to.equal(entries.keys);
      expect(pair.machine.resourceUsage().cache_keys?.held, 'keys while a copy is being recalled').to.equal(1);
      endSession(3);
      endSession(2);
      expect(finishDueWork(shard)).to.equal(entries.changes);
      expect(pair.machine.resourceUsage().cache_keys?.held).to.equal(0);
    });
  }

  it("lists the same watches and key bindings, also while an ended session's key is being deleted", () => {
    const shard = createShard(0);
    const { pair, workload, send } = shard;
    const readAfterRestart = () => {
      pair.restartRebuiltReplica(true);
      return {
        watched: send('watch.list', '', [0, 0, 10])?.map(([, , name]) => name),
        session: send('line.binding', 'k', []),
      };
    };
    const endSession = (id: number) => {
      workload.clients.propose(encodeSweepEntry(4, [id]), () => 'sweep');
      finishDueWork(shard);
    };
    send('watch.open', '', [1, 'a', true], 2);
    send('watch.open', '', [1, 'b', false], 1);
    send('line.bind', 'k', [encode(1), 0, null], 1);
    send('line.take', 'k', [TAKE_MODE.S, 0], 3);
    expect(readAfterRestart()).to.eql({ watched: ['b', 'a'], session: 1 });
    endSession(1);
    expect(readAfterRestart()).to.eql({ watched: ['a'], session: 0 });
    endSession(3);
    expect(readAfterRestart()).to.eql({ watched: ['a'], session: null });
  });
});
