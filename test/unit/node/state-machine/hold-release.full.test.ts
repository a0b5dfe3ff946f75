/** Tests that a shard with scaled limits releases no more holds per log entry than an unscaled shard can have. */
import { expect } from 'chai';
import { RULES_V5 } from '../../../../node/engine/rules.js';
import { ShardQueueService } from '../../../../node/services/queues/queues.js';
import type { Cluster } from '../../../../protocol/client/types.js';
import { type Permission, parsePermissions } from '../../../../protocol/schema/primitives/permissions.js';
import { packPermissions } from '../../../../protocol/schema/services/users.js';
import { hashSecret } from '../../../../protocol/secrets/secret.js';
import { SimulatedCluster } from '../../../simulation/cluster/cluster.js';
import { makeLeader, STEP_TIMEOUT_MS } from '../../../simulation/scenarios/scenario-helpers.js';
import { CrowdedGroup } from '../../../support/services/crowded-group.js';

const VALUE = Buffer.of(1);

interface HoldKind {
  readonly perEntry: number;
  add(shard: CrowdedGroup, session: number, i: number): unknown;
  count(shard: CrowdedGroup): number | undefined;
}

const HOLD_KINDS: Record<string, HoldKind> = {
  'ephemeral keys': {
    perEntry: 20_000,
    add: (shard, session, i) => shard.run(session, 'line.bind', [VALUE, 0, null], `k${i}`),
    count: ({ machine }) => machine.resourceUsage().cache_ephemeral_keys?.held,
  },
  watches: {
    perEntry: 20_000,
    add: (shard, session, i) => shard.run(session, 'watch.open', [i, `k${i}`, false]),
    count: ({ machine }) => machine.resourceUsage().cache_watches?.held,
  },
  'message group holds': {
    perEntry: 10_000,
    add(shard, session, i) {
      shard.run(session, 'queue.add', [[[VALUE, [['group', `g${i}`]]]]], 'jobs');
      shard.run(session, 'queue.consume', [1, 0, 60_000, false], 'jobs');
      shard.run(session, 'queue.discard', [i + 1], 'jobs');
    },
    count: ({ machine }) =>
      [...(machine.service(ShardQueueService)?.lifecycle.groupHolds.countBySession.values() ?? [])].reduce(
        (a, b) => a + b,
        0,
      ),
  },
};

describe('releasing more holds than an unscaled shard can have', () => {
  for (const [name, { perEntry, add, count }] of Object.entries(HOLD_KINDS))
    for (const ending of ['endSessions', 'revokePermissions'] as const)
      it(`leaves the ${name} beyond ${perEntry} to a second entry of ${ending} under the rules of 0.4.0`, () => {
        const shard = new CrowdedGroup('s0', 4, RULES_V5);
        const [first, second] = [shard.openSession(), shard.openSession()];
        for (let i = 0; i < perEntry + 5; i++) add(shard, i < perEntry ? first : second, i);
        const revocations = [first, second].map((session) => ({ rights: [], sessions: [session] }));
        const findRemaining = () =>
          ending === 'endSessions'
            ? [...shard.machine.sessions()]
            : shard.machine.effectiveRevocations(revocations).flatMap(({ sessions }) => sessions);
        expect(findRemaining()).to.deep.equal([first, second]);
        for (const expected of [
          [5, [second]],
          [0, []],
        ]) {
          shard[ending](findRemaining());
          shard.pass(0);
          expect([count(shard), findRemaining()]).to.deep.equal(expected);
        }
      });

  for (const trigger of ['its session ends', 'its permission is revoked'])
    it(`makes the leader propose entries until a client has no watch after ${trigger}`, async () => {
      const cluster = new SimulatedCluster(1);
      cluster.network.hasCertificates = true;
      cluster.start(...cluster.ids);
      await makeLeader(cluster, 'n1', 'c', 's0');
      const operator = await cluster.result(cluster.client('operator'));
      const secret = `ann@sim/${'x'.repeat(43)}`;
      const permit = (pattern: string) => {
        const rights = packPermissions(parsePermissions(['read', `key=${pattern}`]) as Permission[]);
        return cluster.result(operator.command('user.set', ['ann', rights, 0, hashSecret(secret), 0]));
      };
      await permit('k');
      const login = { user: 'ann', secret: () => Buffer.from(secret), trust: null };
      const ann: Cluster = await cluster.result(cluster.client('ann', {}, login));
      for (let id = 0; id < 20_500;) {
        const open = () => ann.command('watch.open', [++id, 'k', false]);
        await cluster.result(Promise.all(Array.from({ length: 500 }, open)));
      }
      const countWatches = () => cluster.replica('n1', 's0')?.machine.resourceUsage().cache_watches?.held;
      expect(countWatches()).to.equal(20_500);
      const endsSession = trigger === 'its session ends';
      const { id } = ann.session;
      await (endsSession ? cluster.result(ann.close()) : permit('other'));
      await cluster.until(() => countWatches() === 0, STEP_TIMEOUT_MS);
      expect(cluster.replica('n1', 's0')?.machine.hasLane(id)).to.equal(!endsSession);
    });
});
