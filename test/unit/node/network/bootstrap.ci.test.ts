/**
 * Tests cluster bootstrap: which peers are accepted or rejected, when a node must stop, and that only one cluster can
 * ever form.
 */
import { expect } from 'chai';
import {
  type AdmissionResult,
  Bootstrap,
  clusterName,
  hasMembersDigest,
  type PeerIntroduction,
} from '../../../../node/network/bootstrap.js';
import { type Identity, newIdentity } from '../../../../node/storage/identity.js';
import { seededRandom } from '../../../simulation/environment/time.js';
import { BootstrapSimulation } from '../../../support/node/bootstrap-simulation.js';

const INITIAL_MEMBERS = ['n1', 'n2', 'n3'];
const FRESH_IDENTITY = newIdentity('demo', 'n1', 'a1');

/** Builds a peer's introduction. By default the peer has not met any other node. */
function createPeer(id: string, overrides: Partial<PeerIntroduction> = {}): PeerIntroduction {
  return { id, cluster: 'demo', incarnation: id.replace('n', 'a'), bootstrapped: false, recorded: '', ...overrides };
}

function formatOutcome(outcome: AdmissionResult): string {
  return 'error' in outcome ? `${outcome.action} ${outcome.error.code}: ${outcome.error.message}` : outcome.action;
}

/** Creates a node that has met `peers` and persisted what it learned. */
function bootstrapAfterMeeting(identity: Identity, ...peers: PeerIntroduction[]): Bootstrap {
  const bootstrap = new Bootstrap(identity, INITIAL_MEMBERS, 1);
  bootstrap.start();
  for (const introduction of peers) bootstrap.admitPeer(introduction);
  bootstrap.markDurable(bootstrap.identity);
  return bootstrap;
}

/** The identity of n1 once it has met all initial members, but before the cluster is bootstrapped. */
const allMembersMetIdentity = bootstrapAfterMeeting(FRESH_IDENTITY, createPeer('n2'), createPeer('n3')).identity;
const createSameClusterPeer = (id: string, overrides: Partial<PeerIntroduction> = {}): PeerIntroduction =>
  createPeer(id, { cluster: allMembersMetIdentity.cluster, recorded: 'a1', ...overrides });
const bootstrappedIdentity = bootstrapAfterMeeting(
  allMembersMetIdentity,
  createSameClusterPeer('n2'),
  createSameClusterPeer('n3'),
).identity;

describe('cluster bootstrap', () => {
  it('reports both numbers of shards if two members have persisted different ones', () => {
    const bootstrap = new Bootstrap(FRESH_IDENTITY, INITIAL_MEMBERS, 4);
    for (const id of ['n2', 'n3']) bootstrap.admitPeer(createPeer(id));
    expect(formatOutcome(bootstrap.admitPeer(createSameClusterPeer('n2')))).to.match(
      /^refuse WRONG_CLUSTER: .*shards is 4 on n1, but 1 on n2.*same `shards` setting/,
    );
  });

  describe('a node with an empty data directory', () => {
    it('records each peer, and persists the peers once it has met all initial members', () => {
      const bootstrap = bootstrapAfterMeeting(FRESH_IDENTITY);
      expect(bootstrap.admitPeer(createPeer('n2')).action).to.equal('welcome');
      expect(bootstrap.identity.members).to.deep.equal({ n2: 'a2' });
      expect(bootstrapAfterMeeting(FRESH_IDENTITY, createPeer('n2')).admitPeer(createPeer('n3')).action).to.equal(
        'remember',
      );
      expect(hasMembersDigest(bootstrap.identity)).to.equal(false);
    });

    it('shows its peers only the identity that it has already persisted', () => {
      const bootstrap = new Bootstrap(FRESH_IDENTITY, INITIAL_MEMBERS, 1);
      bootstrap.admitPeer(createPeer('n2'));
      expect(bootstrap.durableIdentity).to.deep.equal(FRESH_IDENTITY);
      bootstrap.markDurable(bootstrap.identity);
      expect(bootstrap.durableIdentity.members).to.deep.equal({ n2: 'a2' });
    });

    it('accepts a new incarnation of a peer as long as it does not know all initial members', () => {
      const bootstrap = bootstrapAfterMeeting(
        FRESH_IDENTITY,
        createPeer('n2'),
        createPeer('n2', { incarnation: 'b2' }),
      );
      expect(bootstrap.identity.members).to.deep.equal({ n2: 'b2' });
    });

    it('derives the cluster name once it knows all initial members, but is not bootstrapped yet', () => {
      expect(allMembersMetIdentity.bootstrapped).to.equal(false);
      expect(allMembersMetIdentity.cluster).to.match(/^demo#[0-9a-f]{8}$/);
      expect(clusterName(allMembersMetIdentity.cluster)).to.equal('demo');
    });

    it('bootstraps once every peer reports the same full set of members', () => {
      const bootstrap = bootstrapAfterMeeting(allMembersMetIdentity, createSameClusterPeer('n2'));
      expect(bootstrap.identity.bootstrapped, 'n3 may not know n2').to.equal(false);
      expect(bootstrap.admitPeer(createSameClusterPeer('n3')).action).to.equal('remember');
      expect(bootstrap.identity).to.deep.equal({ ...allMembersMetIdentity, bootstrapped: true });
    });

    it('bootstraps if an already bootstrapped peer reports the same members', () => {
      expect(
        bootstrapAfterMeeting(allMembersMetIdentity, createSameClusterPeer('n2', { bootstrapped: true })).identity
          .bootstrapped,
      ).to.equal(true);
    });

    it('rejects a bootstrapped peer that reports a different set of members', () => {
      const bootstrap = new Bootstrap(allMembersMetIdentity, INITIAL_MEMBERS, 1);
      const outcome = bootstrap.admitPeer(
        createSameClusterPeer('n2', { cluster: 'demo#00000000', bootstrapped: true }),
      );
      expect(formatOutcome(outcome)).to.match(/^refuse WRONG_CLUSTER: .*demo#[0-9a-f]{8}.*demo#00000000/);
      expect(bootstrap.identity).to.equal(allMembersMetIdentity);
    });

    it('records an already bootstrapped peer, but does not bootstrap until it has met all initial members', () => {
      const bootstrap = bootstrapAfterMeeting(FRESH_IDENTITY, createSameClusterPeer('n2', { bootstrapped: true }));
      expect(bootstrap.identity).to.deep.equal({ ...FRESH_IDENTITY, members: { n2: 'a2' } });
      bootstrap.admitPeer(createPeer('n3'));
      expect(bootstrap.identity).to.deep.equal({ ...allMembersMetIdentity, bootstrapped: true });
    });

    it('stops if a peer that knows all members has recorded a different incarnation ID for this node', () => {
      const outcome = bootstrapAfterMeeting(FRESH_IDENTITY).admitPeer(
        createSameClusterPeer('n2', { recorded: 'lost' }),
      );
      expect(formatOutcome(outcome)).to.match(
        /^stop UNKNOWN_MEMBER: n1 connected as incarnation a1 instead of lost: .*lost or replaced/,
      );
    });

    it('forgets peers of a previously configured member list once it has met all initial members', () => {
      const before = { ...FRESH_IDENTITY, members: { n7: 'a7' } };
      const bootstrap = bootstrapAfterMeeting(before, createPeer('n2'), createPeer('n3'));
      expect(bootstrap.identity).to.deep.equal(allMembersMetIdentity);
    });

    it('bootstraps immediately if it is the only member', () => {
      const bootstrap = new Bootstrap(FRESH_IDENTITY, ['n1'], 1);
      expect(bootstrap.start().action).to.equal('remember');
      expect(bootstrap.identity.bootstrapped).to.equal(true);
      expect(bootstrap.durableIdentity.bootstrapped, 'not durable yet').to.equal(false);
    });
  });

  for (const [stage, identity] of [
    ['complete', allMembersMetIdentity],
    ['bootstrapped', bootstrappedIdentity],
  ] as const)
    describe(`a node that knows all initial members (stage: ${stage})`, () => {
      it('accepts known members at any stage of their own bootstrap', () => {
        const bootstrap = new Bootstrap(identity, INITIAL_MEMBERS, 1);
        for (const introduction of [
          createPeer('n2'),
          createPeer('n2', { recorded: 'a1' }),
          createSameClusterPeer('n2'),
        ])
          expect(bootstrap.admitPeer(introduction).action).to.equal('welcome');
        expect(bootstrap.identity).to.equal(identity);
      });

      it('rejects a member that connects with another incarnation, whether or not that member is bootstrapped', () => {
        for (const overrides of [{}, { cluster: 'demo#12345678', bootstrapped: true, recorded: 'a1' }]) {
          const bootstrap = new Bootstrap(identity, INITIAL_MEMBERS, 1);
          const outcome = bootstrap.admitPeer(createPeer('n2', { incarnation: 'b2', ...overrides }));
          expect(formatOutcome(outcome)).to.match(
            /^refuse UNKNOWN_MEMBER: n2 connected as incarnation b2 instead of a2/,
          );
          expect(bootstrap.identity).to.equal(identity);
        }
      });

      it('resumes from its persisted state after a restart', () => {
        const bootstrap = new Bootstrap(identity, INITIAL_MEMBERS, 1);
        expect(bootstrap.start().action).to.equal('welcome');
        expect(bootstrap.durableIdentity).to.equal(identity);
      });
    });

  describe('membership changes after bootstrap', () => {
    const n4 = { incarnation: 'a4', address: '127.0.0.1:7104' };
    const currentMembers = new Map([
      ['n2', { incarnation: 'a2', address: '127.0.0.1:7102' }],
      ['n4', n4],
    ]);

    it('learns which members have joined and left, and persists the new list', () => {
      const bootstrap = new Bootstrap(bootstrappedIdentity, INITIAL_MEMBERS, 1);
      expect(bootstrap.updateMembers(currentMembers, 9).action).to.equal('remember');
      expect(bootstrap.identity.members).to.deep.equal({ n2: 'a2', n4: 'a4' });
      expect(bootstrap.identity.addresses['n4']).to.equal('127.0.0.1:7104');
      expect(bootstrap.identity.firstMembers, 'every Raft log starts with the initial members').to.deep.equal(
        INITIAL_MEMBERS,
      );
      expect(bootstrap.updateMembers(currentMembers, 12).action, 'unchanged members').to.equal('welcome');
    });

    it('persists its own registered address, so that a later start can detect an address change', () => {
      const bootstrap = new Bootstrap(bootstrappedIdentity, INITIAL_MEMBERS, 1);
      bootstrap.updateMembers(currentMembers, 9);
      expect(bootstrap.updateMembers(currentMembers, 12, '127.0.0.1:7101').action).to.equal('remember');
      expect(bootstrap.identity.addresses['n1']).to.equal('127.0.0.1:7101');
      expect(bootstrap.updateMembers(currentMembers, 14, '127.0.0.1:7101').action, 'unchanged members').to.equal(
        'welcome',
      );
    });

    it('ignores an older member list while it replays the Raft log', () => {
      const bootstrap = new Bootstrap(bootstrappedIdentity, INITIAL_MEMBERS, 1);
      bootstrap.updateMembers(currentMembers, 9);
      const { identity } = bootstrap;
      expect(
        bootstrap.updateMembers(new Map([['n3', { incarnation: 'a3', address: '127.0.0.1:7103' }]]), 2).action,
      ).to.equal('welcome');
      expect(bootstrap.identity).to.equal(identity);
    });

    it('accepts a joined member with the recorded incarnation, and rejects a member that has left', () => {
      const bootstrap = new Bootstrap(bootstrappedIdentity, INITIAL_MEMBERS, 1);
      bootstrap.updateMembers(currentMembers, 9);
      expect(bootstrap.admitPeer(createSameClusterPeer('n4', { bootstrapped: true })).action).to.equal('welcome');
      const empty = bootstrap.admitPeer(createSameClusterPeer('n4', { bootstrapped: true, incarnation: 'b4' }));
      expect(formatOutcome(empty)).to.match(/^refuse UNKNOWN_MEMBER: n4 connected as incarnation b4 instead of a4/);
      expect(formatOutcome(bootstrap.admitPeer(createSameClusterPeer('n3')))).to.match(
        /^refuse UNKNOWN_MEMBER: n3 .*n1, n2, n4/,
      );
    });
  });

  describe('a node at any stage', () => {
    for (const identity of [FRESH_IDENTITY, allMembersMetIdentity, bootstrappedIdentity])
      it(`rejects unknown nodes and other clusters${identity === FRESH_IDENTITY ? '' : `, ${identity.bootstrapped ? 'when bootstrapped' : 'when it knows all members'}`}`, () => {
        const bootstrap = new Bootstrap(identity, INITIAL_MEMBERS, 1);
        expect(formatOutcome(bootstrap.admitPeer(createPeer('n4')))).to.match(
          /^refuse UNKNOWN_MEMBER: n4 .*n1, n2, n3/,
        );
        expect(formatOutcome(bootstrap.admitPeer(createPeer('n1'))), 'itself').to.match(/^refuse UNKNOWN_MEMBER/);
        expect(formatOutcome(bootstrap.admitPeer(createPeer('n2', { cluster: 'other' })))).to.match(
          /^refuse WRONG_CLUSTER: .*other/,
        );
        expect(bootstrap.identity).to.equal(identity);
      });

    it('rejects a peer whose cluster was formed without this node', () => {
      const outcome = bootstrapAfterMeeting(FRESH_IDENTITY).admitPeer(createSameClusterPeer('n2', { recorded: '' }));
      expect(formatOutcome(outcome)).to.equal(
        'refuse UNKNOWN_MEMBER: n2 belongs to a cluster that does not include n1',
      );
    });

    it('distinguishes clusters that have the same name and the same node IDs', () => {
      const other = bootstrapAfterMeeting(FRESH_IDENTITY, createPeer('n2'), createPeer('n3', { incarnation: 'z' }));
      expect(other.identity.cluster).to.not.equal(allMembersMetIdentity.cluster);
    });

    it('derives the same cluster name on every member', () => {
      const n2 = new Bootstrap({ ...FRESH_IDENTITY, node: 'n2', incarnation: 'a2' }, ['n3', 'n2', 'n1'], 1);
      n2.admitPeer(createPeer('n3'));
      n2.admitPeer(createPeer('n1'));
      expect(n2.identity.cluster).to.equal(allMembersMetIdentity.cluster);
    });
  });

  describe('random orders of connections and crashes', () => {
    it('always forms one cluster that contains all nodes', () => {
      let unfinishedRuns = 0;
      for (let seed = 1; seed <= 600; seed++) {
        const simulation = new BootstrapSimulation(seededRandom(seed), false);
        simulation.runSteps(seed % 300);
        if (simulation.cluster === '') unfinishedRuns++;
        simulation.heal();
        expect(simulation.bootstrappedIds, `seed ${seed}\n${simulation.trace.join('\n')}`).to.deep.equal(
          INITIAL_MEMBERS,
        );
      }
      expect(unfinishedRuns, 'runs that had not bootstrapped before the faults stopped').to.be.within(60, 540);
    });

    it('excludes a node that lost its data directory after any node bootstrapped, and continues without it', () => {
      let lostMembers = 0;
      for (let seed = 1; seed <= 900; seed++) {
        const simulation = new BootstrapSimulation(seededRandom(seed), true);
        simulation.runSteps(100 + (seed % 300));
        const { hasOriginalData, durableMemberIds } = simulation;
        simulation.heal();
        if (hasOriginalData || durableMemberIds.length === 0) continue;
        lostMembers++;
        const others = simulation.nodes.filter(({ id }) => id !== simulation.lostNodeId).map(({ id }) => id);
        expect(simulation.bootstrappedIds, `seed ${seed}\n${simulation.trace.join('\n')}`).to.deep.equal(others);
      }
      expect(lostMembers, 'runs in which a member lost its data directory').to.be.above(45);
    });
  });
});
