/** The bootstrap of a cluster: who is taken in, who is refused, who must stop, and that there is only ever one cluster, whatever happens. */
import { expect } from 'chai';
import { Bootstrap, clusterName, type Introduction, isComplete, type Meeting } from '../../node/network/bootstrap.js';
import { type Identity, newIdentity } from '../../node/storage/identity.js';
import { seededRandom } from '../simulation/time.js';
import { Story } from './bootstrap-stories.js';

const MEMBERS = ['n1', 'n2', 'n3'];
const FRESH = newIdentity('demo', 'n1', 'a1');

/** What a peer says that has met nobody, unless told otherwise. */
function peer(id: string, change: Partial<Introduction> = {}): Introduction {
  return { id, cluster: 'demo', incarnation: id.replace('n', 'a'), bootstrapped: false, recorded: '', ...change };
}

function complaint(meeting: Meeting): string {
  return 'error' in meeting ? `${meeting.verdict} ${meeting.error.code}: ${meeting.error.message}` : meeting.verdict;
}

/** A node that has kept whatever it learned from these. */
function acquainted(identity: Identity, ...peers: Introduction[]): Bootstrap {
  const bootstrap = new Bootstrap(identity, MEMBERS, 1);
  bootstrap.begin();
  for (const one of peers) bootstrap.meet(one);
  bootstrap.keep(bootstrap.identity);
  return bootstrap;
}

/** n1 once it knows all members, and once it is a member itself. */
const complete = acquainted(FRESH, peer('n2'), peer('n3')).identity;
const agreeing = (id: string, change: Partial<Introduction> = {}): Introduction =>
  peer(id, { cluster: complete.cluster, recorded: 'a1', ...change });
const bootstrapped = acquainted(complete, agreeing('n2'), agreeing('n3')).identity;

describe('the bootstrap of a cluster', () => {
  describe('of a fresh node', () => {
    it('knows whom it meets, and keeps that once it has met all', () => {
      const bootstrap = acquainted(FRESH);
      expect(bootstrap.meet(peer('n2')).verdict).to.equal('welcome');
      expect(bootstrap.identity.members).to.deep.equal({ n2: 'a2' });
      expect(acquainted(FRESH, peer('n2')).meet(peer('n3')).verdict).to.equal('remember');
      expect(isComplete(bootstrap.identity)).to.equal(false);
    });

    it('tells and acts on nothing that is not durable', () => {
      const bootstrap = new Bootstrap(FRESH, MEMBERS, 1);
      bootstrap.meet(peer('n2'));
      expect(bootstrap.kept).to.deep.equal(FRESH);
      bootstrap.keep(bootstrap.identity);
      expect(bootstrap.kept.members).to.deep.equal({ n2: 'a2' });
    });

    it('takes the newer incarnation of one who lost its folder before anybody knew all', () => {
      const bootstrap = acquainted(FRESH, peer('n2'), peer('n2', { incarnation: 'b2' }));
      expect(bootstrap.identity.members).to.deep.equal({ n2: 'b2' });
    });

    it('is complete once it knows all, and not bootstrapped by that', () => {
      expect(complete.bootstrapped).to.equal(false);
      expect(complete.cluster).to.match(/^demo#[0-9a-f]{8}$/);
      expect(clusterName(complete.cluster)).to.equal('demo');
    });

    it('is bootstrapped when all others are complete with the same members', () => {
      const bootstrap = acquainted(complete, agreeing('n2'));
      expect(bootstrap.identity.bootstrapped, 'n3 may not know n2').to.equal(false);
      expect(bootstrap.meet(agreeing('n3')).verdict).to.equal('remember');
      expect(bootstrap.identity).to.deep.equal({ ...complete, bootstrapped: true });
    });

    it('is bootstrapped when one who is bootstrapped names the same members', () => {
      expect(acquainted(complete, agreeing('n2', { bootstrapped: true })).identity.bootstrapped).to.equal(true);
    });

    it('is not bootstrapped on the word of one who has other members in mind', () => {
      const bootstrap = new Bootstrap(complete, MEMBERS, 1);
      const meeting = bootstrap.meet(agreeing('n2', { cluster: 'demo#00000000', bootstrapped: true }));
      expect(complaint(meeting)).to.match(/^refuse WRONG_CLUSTER: .*demo#[0-9a-f]{8}.*demo#00000000/);
      expect(bootstrap.identity).to.equal(complete);
    });

    it('learns from one who is complete already, and is not bootstrapped before it is complete itself', () => {
      const bootstrap = acquainted(FRESH, agreeing('n2', { bootstrapped: true }));
      expect(bootstrap.identity).to.deep.equal({ ...FRESH, members: { n2: 'a2' } });
      bootstrap.meet(peer('n3'));
      expect(bootstrap.identity).to.deep.equal({ ...complete, bootstrapped: true });
    });

    it('stops when one who is complete remembers another incarnation of it', () => {
      const meeting = acquainted(FRESH).meet(agreeing('n2', { recorded: 'lost' }));
      expect(complaint(meeting)).to.match(
        /^stop UNKNOWN_MEMBER: n1 connected as incarnation a1 instead of lost: .*lost or replaced/,
      );
    });

    it('forgets whom it met under another list of members, as soon as it is complete', () => {
      const before = { ...FRESH, members: { n7: 'a7' } };
      const bootstrap = acquainted(before, peer('n2'), peer('n3'));
      expect(bootstrap.identity).to.deep.equal(complete);
    });

    it('is bootstrapped at once when it is alone', () => {
      const bootstrap = new Bootstrap(FRESH, ['n1'], 1);
      expect(bootstrap.begin().verdict).to.equal('remember');
      expect(bootstrap.identity.bootstrapped).to.equal(true);
      expect(bootstrap.kept.bootstrapped, 'durably').to.equal(false);
    });
  });

  for (const [stage, identity] of [
    ['complete', complete],
    ['bootstrapped', bootstrapped],
  ] as const)
    describe(`of a node that is ${stage}`, () => {
      it('welcomes the members that it knows, however far they are', () => {
        const bootstrap = new Bootstrap(identity, MEMBERS, 1);
        for (const one of [peer('n2'), peer('n2', { recorded: 'a1' }), agreeing('n2')])
          expect(bootstrap.meet(one).verdict).to.equal('welcome');
        expect(bootstrap.identity).to.equal(identity);
      });

      it('refuses a member that comes with another incarnation, fresh or not', () => {
        for (const change of [{}, { cluster: 'demo#12345678', bootstrapped: true, recorded: 'a1' }]) {
          const bootstrap = new Bootstrap(identity, MEMBERS, 1);
          const meeting = bootstrap.meet(peer('n2', { incarnation: 'b2', ...change }));
          expect(complaint(meeting)).to.match(/^refuse UNKNOWN_MEMBER: n2 connected as incarnation b2 instead of a2/);
          expect(bootstrap.identity).to.equal(identity);
        }
      });

      it('goes on where it was after a restart', () => {
        const bootstrap = new Bootstrap(identity, MEMBERS, 1);
        expect(bootstrap.begin().verdict).to.equal('welcome');
        expect(bootstrap.kept).to.equal(identity);
      });
    });

  describe('is not the end: a member', () => {
    const n4 = { incarnation: 'a4', address: '127.0.0.1:7104' };
    const now = new Map([
      ['n2', { incarnation: 'a2', address: '127.0.0.1:7102' }],
      ['n4', n4],
    ]);

    it('learns from the cluster who has joined and who has left, and keeps it', () => {
      const bootstrap = new Bootstrap(bootstrapped, MEMBERS, 1);
      expect(bootstrap.learn(now, 9).verdict).to.equal('remember');
      expect(bootstrap.identity.members).to.deep.equal({ n2: 'a2', n4: 'a4' });
      expect(bootstrap.identity.addresses['n4']).to.equal('127.0.0.1:7104');
      expect(bootstrap.identity.firstMembers, 'what every log begins with').to.deep.equal(MEMBERS);
      expect(bootstrap.learn(now, 12).verdict, 'the same again').to.equal('welcome');
    });

    it('learns where the others look for it: so it notices at a later start that it has moved', () => {
      const bootstrap = new Bootstrap(bootstrapped, MEMBERS, 1);
      bootstrap.learn(now, 9);
      expect(bootstrap.learn(now, 12, '127.0.0.1:7101').verdict).to.equal('remember');
      expect(bootstrap.identity.addresses['n1']).to.equal('127.0.0.1:7101');
      expect(bootstrap.learn(now, 14, '127.0.0.1:7101').verdict, 'the same again').to.equal('welcome');
    });

    it('holds on to that while it reads anew what was so before', () => {
      const bootstrap = new Bootstrap(bootstrapped, MEMBERS, 1);
      bootstrap.learn(now, 9);
      const { identity } = bootstrap;
      expect(bootstrap.learn(new Map([['n3', { incarnation: 'a3', address: '127.0.0.1:7103' }]]), 2).verdict).to.equal(
        'welcome',
      );
      expect(bootstrap.identity).to.equal(identity);
    });

    it('takes in who has joined, by its incarnation, and nobody who has left', () => {
      const bootstrap = new Bootstrap(bootstrapped, MEMBERS, 1);
      bootstrap.learn(now, 9);
      expect(bootstrap.meet(agreeing('n4', { bootstrapped: true })).verdict).to.equal('welcome');
      const empty = bootstrap.meet(agreeing('n4', { bootstrapped: true, incarnation: 'b4' }));
      expect(complaint(empty)).to.match(/^refuse UNKNOWN_MEMBER: n4 connected as incarnation b4 instead of a4/);
      expect(complaint(bootstrap.meet(agreeing('n3')))).to.match(/^refuse UNKNOWN_MEMBER: n3 .*n1, n2, n4/);
    });
  });

  describe('of any node', () => {
    for (const identity of [FRESH, complete, bootstrapped])
      it(`refuses strangers and other clusters${identity === FRESH ? '' : `, ${identity.bootstrapped ? 'bootstrapped' : 'complete'}`}`, () => {
        const bootstrap = new Bootstrap(identity, MEMBERS, 1);
        expect(complaint(bootstrap.meet(peer('n4')))).to.match(/^refuse UNKNOWN_MEMBER: n4 .*n1, n2, n3/);
        expect(complaint(bootstrap.meet(peer('n1'))), 'itself').to.match(/^refuse UNKNOWN_MEMBER/);
        expect(complaint(bootstrap.meet(peer('n2', { cluster: 'other' })))).to.match(/^refuse WRONG_CLUSTER: .*other/);
        expect(bootstrap.identity).to.equal(identity);
      });

    it('refuses a cluster that was made without it', () => {
      const meeting = acquainted(FRESH).meet(agreeing('n2', { recorded: '' }));
      expect(complaint(meeting)).to.equal('refuse UNKNOWN_MEMBER: n2 belongs to a cluster that does not include n1');
    });

    it('tells apart clusters of one name and one set of node names', () => {
      const other = acquainted(FRESH, peer('n2'), peer('n3', { incarnation: 'z' }));
      expect(other.identity.cluster).to.not.equal(complete.cluster);
    });

    it('names the cluster alike on every member', () => {
      const n2 = new Bootstrap({ ...FRESH, node: 'n2', incarnation: 'a2' }, ['n3', 'n2', 'n1'], 1);
      n2.meet(peer('n3'));
      n2.meet(peer('n1'));
      expect(n2.identity.cluster).to.equal(complete.cluster);
    });
  });

  describe('whatever the order of meetings and crashes', () => {
    it('ends in one cluster of all', () => {
      let early = 0;
      for (let seed = 1; seed <= 600; seed++) {
        const story = new Story(seededRandom(seed), false);
        story.play(seed % 300);
        if (story.cluster === '') early++;
        story.heal();
        expect(story.bootstrapped, `seed ${seed}\n${story.told.join('\n')}`).to.deep.equal(MEMBERS);
      }
      expect(early, 'stories with an early and with a late end').to.be.within(60, 540);
    });

    it('never takes in a node that lost its folder once anybody was bootstrapped, and goes on without it', () => {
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
      expect(lostMembers, 'stories in which it mattered').to.be.above(45);
    });
  });
});
