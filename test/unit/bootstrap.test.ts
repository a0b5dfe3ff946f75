/** The bootstrap of a cluster: who is taken in, who is refused, who must stop, and that there is only ever one cluster, whatever happens. */
import { expect } from 'chai';
import {
  type AdmissionResult,
  Bootstrap,
  clusterName,
  isComplete,
  type PeerIntroduction,
} from '../../node/network/bootstrap.js';
import { type Identity, newIdentity } from '../../node/storage/identity.js';
import { seededRandom } from '../simulation/time.js';
import { Story } from './bootstrap-stories.js';

const MEMBERS = ['n1', 'n2', 'n3'];
const FRESH = newIdentity('demo', 'n1', 'a1');

/** What a peer says that has met nobody, unless told otherwise. */
function peer(id: string, change: Partial<PeerIntroduction> = {}): PeerIntroduction {
  return { id, cluster: 'demo', incarnation: id.replace('n', 'a'), bootstrapped: false, recorded: '', ...change };
}

function complaint(meeting: AdmissionResult): string {
  return 'error' in meeting ? `${meeting.action} ${meeting.error.code}: ${meeting.error.message}` : meeting.action;
}

/** A node that has kept whatever it learned from these. */
function acquainted(identity: Identity, ...peers: PeerIntroduction[]): Bootstrap {
  const bootstrap = new Bootstrap(identity, MEMBERS, 1);
  bootstrap.start();
  for (const one of peers) bootstrap.admitPeer(one);
  bootstrap.markDurable(bootstrap.identity);
  return bootstrap;
}

/** n1 once it knows all members, and once it is a member itself. */
const complete = acquainted(FRESH, peer('n2'), peer('n3')).identity;
const agreeing = (id: string, change: Partial<PeerIntroduction> = {}): PeerIntroduction =>
  peer(id, { cluster: complete.cluster, recorded: 'a1', ...change });
const bootstrapped = acquainted(complete, agreeing('n2'), agreeing('n3')).identity;

describe('cluster bootstrap', () => {
  describe('a node with an empty data directory', () => {
    it('records each peer, and persists the peers once it has met all initial members', () => {
      const bootstrap = acquainted(FRESH);
      expect(bootstrap.admitPeer(peer('n2')).action).to.equal('welcome');
      expect(bootstrap.identity.members).to.deep.equal({ n2: 'a2' });
      expect(acquainted(FRESH, peer('n2')).admitPeer(peer('n3')).action).to.equal('remember');
      expect(isComplete(bootstrap.identity)).to.equal(false);
    });

    it('exposes only durable state to its peers', () => {
      const bootstrap = new Bootstrap(FRESH, MEMBERS, 1);
      bootstrap.admitPeer(peer('n2'));
      expect(bootstrap.durableIdentity).to.deep.equal(FRESH);
      bootstrap.markDurable(bootstrap.identity);
      expect(bootstrap.durableIdentity.members).to.deep.equal({ n2: 'a2' });
    });

    it('accepts a new incarnation of a peer as long as it does not know all initial members', () => {
      const bootstrap = acquainted(FRESH, peer('n2'), peer('n2', { incarnation: 'b2' }));
      expect(bootstrap.identity.members).to.deep.equal({ n2: 'b2' });
    });

    it('derives the cluster name once it knows all initial members, but is not bootstrapped yet', () => {
      expect(complete.bootstrapped).to.equal(false);
      expect(complete.cluster).to.match(/^demo#[0-9a-f]{8}$/);
      expect(clusterName(complete.cluster)).to.equal('demo');
    });

    it('bootstraps once every peer reports the same full set of members', () => {
      const bootstrap = acquainted(complete, agreeing('n2'));
      expect(bootstrap.identity.bootstrapped, 'n3 may not know n2').to.equal(false);
      expect(bootstrap.admitPeer(agreeing('n3')).action).to.equal('remember');
      expect(bootstrap.identity).to.deep.equal({ ...complete, bootstrapped: true });
    });

    it('bootstraps if an already bootstrapped peer reports the same members', () => {
      expect(acquainted(complete, agreeing('n2', { bootstrapped: true })).identity.bootstrapped).to.equal(true);
    });

    it('rejects a bootstrapped peer that reports a different set of members', () => {
      const bootstrap = new Bootstrap(complete, MEMBERS, 1);
      const meeting = bootstrap.admitPeer(agreeing('n2', { cluster: 'demo#00000000', bootstrapped: true }));
      expect(complaint(meeting)).to.match(/^refuse WRONG_CLUSTER: .*demo#[0-9a-f]{8}.*demo#00000000/);
      expect(bootstrap.identity).to.equal(complete);
    });

    it('records an already bootstrapped peer, but does not bootstrap until it has met all initial members', () => {
      const bootstrap = acquainted(FRESH, agreeing('n2', { bootstrapped: true }));
      expect(bootstrap.identity).to.deep.equal({ ...FRESH, members: { n2: 'a2' } });
      bootstrap.admitPeer(peer('n3'));
      expect(bootstrap.identity).to.deep.equal({ ...complete, bootstrapped: true });
    });

    it('stops if a peer that knows all members has recorded another incarnation for it', () => {
      const meeting = acquainted(FRESH).admitPeer(agreeing('n2', { recorded: 'lost' }));
      expect(complaint(meeting)).to.match(
        /^stop UNKNOWN_MEMBER: n1 connected as incarnation a1 instead of lost: .*lost or replaced/,
      );
    });

    it('drops peers from an earlier member list once it knows all initial members', () => {
      const before = { ...FRESH, members: { n7: 'a7' } };
      const bootstrap = acquainted(before, peer('n2'), peer('n3'));
      expect(bootstrap.identity).to.deep.equal(complete);
    });

    it('bootstraps immediately if it is the only member', () => {
      const bootstrap = new Bootstrap(FRESH, ['n1'], 1);
      expect(bootstrap.start().action).to.equal('remember');
      expect(bootstrap.identity.bootstrapped).to.equal(true);
      expect(bootstrap.durableIdentity.bootstrapped, 'not durable yet').to.equal(false);
    });
  });

  for (const [stage, identity] of [
    ['complete', complete],
    ['bootstrapped', bootstrapped],
  ] as const)
    describe(`a node that knows all initial members (stage: ${stage})`, () => {
      it('accepts known members at any stage of their own bootstrap', () => {
        const bootstrap = new Bootstrap(identity, MEMBERS, 1);
        for (const one of [peer('n2'), peer('n2', { recorded: 'a1' }), agreeing('n2')])
          expect(bootstrap.admitPeer(one).action).to.equal('welcome');
        expect(bootstrap.identity).to.equal(identity);
      });

      it('rejects a member that connects with another incarnation, whether or not that member is bootstrapped', () => {
        for (const change of [{}, { cluster: 'demo#12345678', bootstrapped: true, recorded: 'a1' }]) {
          const bootstrap = new Bootstrap(identity, MEMBERS, 1);
          const meeting = bootstrap.admitPeer(peer('n2', { incarnation: 'b2', ...change }));
          expect(complaint(meeting)).to.match(/^refuse UNKNOWN_MEMBER: n2 connected as incarnation b2 instead of a2/);
          expect(bootstrap.identity).to.equal(identity);
        }
      });

      it('resumes from its persisted state after a restart', () => {
        const bootstrap = new Bootstrap(identity, MEMBERS, 1);
        expect(bootstrap.start().action).to.equal('welcome');
        expect(bootstrap.durableIdentity).to.equal(identity);
      });
    });

  describe('membership changes after bootstrap', () => {
    const n4 = { incarnation: 'a4', address: '127.0.0.1:7104' };
    const now = new Map([
      ['n2', { incarnation: 'a2', address: '127.0.0.1:7102' }],
      ['n4', n4],
    ]);

    it('learns which members have joined and left, and persists the new list', () => {
      const bootstrap = new Bootstrap(bootstrapped, MEMBERS, 1);
      expect(bootstrap.updateMembers(now, 9).action).to.equal('remember');
      expect(bootstrap.identity.members).to.deep.equal({ n2: 'a2', n4: 'a4' });
      expect(bootstrap.identity.addresses['n4']).to.equal('127.0.0.1:7104');
      expect(bootstrap.identity.firstMembers, 'every Raft log starts with the initial members').to.deep.equal(MEMBERS);
      expect(bootstrap.updateMembers(now, 12).action, 'unchanged members').to.equal('welcome');
    });

    it('persists its own registered address, so that a later start can detect an address change', () => {
      const bootstrap = new Bootstrap(bootstrapped, MEMBERS, 1);
      bootstrap.updateMembers(now, 9);
      expect(bootstrap.updateMembers(now, 12, '127.0.0.1:7101').action).to.equal('remember');
      expect(bootstrap.identity.addresses['n1']).to.equal('127.0.0.1:7101');
      expect(bootstrap.updateMembers(now, 14, '127.0.0.1:7101').action, 'unchanged members').to.equal('welcome');
    });

    it('ignores an older member list while it replays the Raft log', () => {
      const bootstrap = new Bootstrap(bootstrapped, MEMBERS, 1);
      bootstrap.updateMembers(now, 9);
      const { identity } = bootstrap;
      expect(
        bootstrap.updateMembers(new Map([['n3', { incarnation: 'a3', address: '127.0.0.1:7103' }]]), 2).action,
      ).to.equal('welcome');
      expect(bootstrap.identity).to.equal(identity);
    });

    it('accepts a joined member with the recorded incarnation, and rejects a member that has left', () => {
      const bootstrap = new Bootstrap(bootstrapped, MEMBERS, 1);
      bootstrap.updateMembers(now, 9);
      expect(bootstrap.admitPeer(agreeing('n4', { bootstrapped: true })).action).to.equal('welcome');
      const empty = bootstrap.admitPeer(agreeing('n4', { bootstrapped: true, incarnation: 'b4' }));
      expect(complaint(empty)).to.match(/^refuse UNKNOWN_MEMBER: n4 connected as incarnation b4 instead of a4/);
      expect(complaint(bootstrap.admitPeer(agreeing('n3')))).to.match(/^refuse UNKNOWN_MEMBER: n3 .*n1, n2, n4/);
    });
  });

  describe('a node at any stage', () => {
    for (const identity of [FRESH, complete, bootstrapped])
      it(`rejects unknown nodes and other clusters${identity === FRESH ? '' : `, ${identity.bootstrapped ? 'when bootstrapped' : 'when it knows all members'}`}`, () => {
        const bootstrap = new Bootstrap(identity, MEMBERS, 1);
        expect(complaint(bootstrap.admitPeer(peer('n4')))).to.match(/^refuse UNKNOWN_MEMBER: n4 .*n1, n2, n3/);
        expect(complaint(bootstrap.admitPeer(peer('n1'))), 'itself').to.match(/^refuse UNKNOWN_MEMBER/);
        expect(complaint(bootstrap.admitPeer(peer('n2', { cluster: 'other' })))).to.match(
          /^refuse WRONG_CLUSTER: .*other/,
        );
        expect(bootstrap.identity).to.equal(identity);
      });

    it('rejects a peer whose cluster was formed without it', () => {
      const meeting = acquainted(FRESH).admitPeer(agreeing('n2', { recorded: '' }));
      expect(complaint(meeting)).to.equal('refuse UNKNOWN_MEMBER: n2 belongs to a cluster that does not include n1');
    });

    it('distinguishes clusters that have the same name and the same node IDs', () => {
      const other = acquainted(FRESH, peer('n2'), peer('n3', { incarnation: 'z' }));
      expect(other.identity.cluster).to.not.equal(complete.cluster);
    });

    it('derives the same cluster name on every member', () => {
      const n2 = new Bootstrap({ ...FRESH, node: 'n2', incarnation: 'a2' }, ['n3', 'n2', 'n1'], 1);
      n2.admitPeer(peer('n3'));
      n2.admitPeer(peer('n1'));
      expect(n2.identity.cluster).to.equal(complete.cluster);
    });
  });

  describe('random orders of connections and crashes', () => {
    it('always forms one cluster that contains all nodes', () => {
      let early = 0;
      for (let seed = 1; seed <= 600; seed++) {
        const story = new Story(seededRandom(seed), false);
        story.play(seed % 300);
        if (story.cluster === '') early++;
        story.heal();
        expect(story.bootstrapped, `seed ${seed}\n${story.told.join('\n')}`).to.deep.equal(MEMBERS);
      }
      expect(early, 'runs that had not bootstrapped before the faults stopped').to.be.within(60, 540);
    });

    it('excludes a node that lost its data directory after any node bootstrapped, and continues without it', () => {
      let lostMembers = 0;
      for (let seed = 1; seed <= 900; seed++) {
        const story = new Story(seededRandom(seed), true);
        story.play(100 + (seed % 300));
        const { whole, members } = story;
        story.heal();
        if (whole || members.length === 0) continue;
        lostMembers++;
        const others = story.players.filter(({ id }) => id !== story.lost).map(({ id }) => id);
        expect(story.bootstrapped, `seed ${seed}\n${story.told.join('\n')}`).to.deep.equal(others);
      }
      expect(lostMembers, 'runs in which a member lost its data directory').to.be.above(45);
    });
  });
});
