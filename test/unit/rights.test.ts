/** Who may do what: a table of rights, requests and names. Each cell is a test. */
import { expect } from 'chai';
import { whyForbidden, whyLoggedOut } from '../../node/requests/access.js';
import { askedOf } from '../../node/requests/needs.js';
import { commandEntry } from '../../node/services/entry.js';
import { coordinationMachine } from '../../node/services/machines.js';
import { encode } from '../../protocol/codec.js';
import { encodeEnvelope } from '../../protocol/envelope.js';
import type { Message } from '../../protocol/messages.js';
import { type ArgumentOf, OPERATIONS, type OperationName } from '../../protocol/operations.js';
import { NOTHING, readRights, rightsText } from '../../protocol/rights.js';
import { hashOf } from '../../protocol/secret.js';
import { packRights } from '../../protocol/services/users.js';

const SECRET = hashOf('a secret');

/** What somebody with these rights is answered; undefined when he may. */
function answer(may: string, message: Message): string | undefined {
  const { machine, sessions, users } = coordinationMachine();
  const rights = may === 'join' ? [{ level: 'join', kind: '', names: '' } as const] : readRights(may.split(' '));
  if (typeof rights === 'string') throw new Error(rights);
  let index = 0;
  const run = <N extends OperationName>(name: N, argument: ArgumentOf<N>, principal: string) => {
    const session = name === 'session.open' ? 0 : 1;
    const place = { group: 'c', session, lane: session, confirmed: 0, deadline_ms: 0, name: '', fence: '', principal };
    const envelope = encodeEnvelope({ ...place, operation: OPERATIONS[name].number, body: encode(argument) });
    machine.applyEntry(commandEntry(envelope), { index: ++index, term: 1, time: 0, version: 4 });
  };
  run('session.open', ['operator', 10_000], '');
  run('session.open', ['own', 10_000], 'ann');
  run('session.open', ['of another', 10_000], 'ben');
  run('user.set', ['ann', packRights(rights), 0, SECRET, 0], '');
  const state = { known: index, users, sessions };
  return (whyLoggedOut(state, { user: 'ann', hash: SECRET }) ?? whyForbidden(state, 'ann', askedOf(message)))?.code;
}

function command<N extends OperationName>(
  name: N,
  argument: ArgumentOf<N>,
  { about = '', fence = '', principal = 'ann' } = {},
): Message {
  const place = { group: 'c', session: 2, lane: 1, confirmed: 0, deadline_ms: 1000, name: about, fence, principal };
  const envelope = encodeEnvelope({ ...place, operation: OPERATIONS[name].number, body: encode(argument) });
  return { kind: 'command', correlation: 1, envelope };
}

function read<N extends OperationName>(name: N, argument: ArgumentOf<N>, about = ''): Message {
  const place = { correlation: 1, deadline_ms: 1000, group: 'c', name: about, fence: '' };
  return { kind: 'read', ...place, operation: OPERATIONS[name].number, body: encode(argument) };
}

const admin = (word: string, argument: unknown = {}): Message => ({
  kind: 'admin',
  correlation: 1,
  deadline_ms: 1000,
  word,
  argument,
});

const HASH = Buffer.alloc(32);
const job = command('queue.enqueue', [Buffer.from('1')], { about: 'jobs-1' });

/** By what is asked, who may: in the order of USERS. */
const USERS = [
  'write queue=jobs*',
  'read queue=jobs*',
  'write key=img:* lock=a? file=img/* sem=pool',
  'read all',
  'write all',
  'operate',
  'join',
];
const TABLE: [what: string, message: Message, may: string][] = [
  ['a job into jobs-1', job, 'x . . . x x .'],
  ['a job into the default queue', command('queue.enqueue', [Buffer.from('1')]), '. . . . x x .'],
  [
    'an acknowledgement that produces elsewhere',
    command('queue.ack', [[], [['mail', Buffer.from('1'), 0, 4]]] as never, { about: 'jobs' }),
    '. . . . x x .',
  ],
  ['the size of jobs', read('queue.size', [], 'jobs'), 'x x . x x x .'],
  ['all queues', read('queue.list', ['', '', 10]), '. . . x x x .'],
  ['a lock', command('lock.acquire', [1, [['ab', 3]], 0, 0, 0, 0, '']), '. . x . x x .'],
  [
    'two locks, one of another team',
    command('lock.acquire', [
      1,
      [
        ['ab', 3],
        ['deploy', 3],
      ],
      0,
      0,
      0,
      0,
      '',
    ]),
    '. . . . x x .',
  ],
  ['who holds a lock', read('lock.find', ['ab']), '. . x x x x .'],
  ['to take a lock from its holder', command('lock.revoke', ['ab', 0]), '. . . . . x .'],
  ['permits', command('sem.acquire', [1, 'pool', 1, 0]), '. . x . x x .'],
  ['a key of a cache', { kind: 'cache_read', correlation: 1, deadline_ms: 1, key: 'img:1', flags: 0 }, '. . x x x x .'],
  [
    'a key that is named alike',
    { kind: 'cache_read', correlation: 1, deadline_ms: 1, key: 'IMG:1', flags: 0 },
    '. . . x x x .',
  ],
  ['a shared line for a near cache', command('line.take', [1, 0], { about: 'img:1' }), '. . x x x x .'],
  ['a line that may be exclusive', command('line.take', [2, 0], { about: 'img:1' }), '. . x . x x .'],
  ['a line to write to it', command('line.take', [3, 0], { about: 'img:1' }), '. . x . x x .'],
  [
    'to pass for the cache of a node',
    command('session.open', ['cache:n1', 10_000], { about: 'cache' }),
    '. . . . . x .',
  ],
  ['to write a key', command('line.write', [null, 0, null], { about: 'img:1' }), '. . x . x x .'],
  ['to move a file to another place', command('file.move', ['img/a', 'etc/a', null]), '. . . . x x .'],
  ['to remove a file', command('file.remove', ['img/a', null]), '. . x . x x .'],
  ['bytes of a file', { kind: 'chunk_read', correlation: 1, deadline_ms: 1, hash: HASH, fetch: true }, '. . x x x x .'],
  ['to bring bytes', { kind: 'chunk_write', correlation: 1, hash: HASH, data: HASH, spread: true }, '. . x . x x .'],
  [
    'to raise the fence of a lock',
    command('queue.enqueue', [Buffer.from('1')], { about: 'jobs', fence: 'deploy:99' }),
    '. . . . x x .',
  ],
  ['the state of a node', admin('status'), '. . . x x x .'],
  ['to empty the cache of a node', admin('cache', { flush: true }), '. . . . . x .'],
  ['to cut a node off', admin('partition', { peers: null, way: 'both' }), '. . . . . x .'],
  ['to remove a member', command('member.leave', ['n1']), '. . . . . x .'],
  ['to make a user', command('user.set', ['eve', [['operate', '', '']], 0, HASH, 0]), '. . . . . x .'],
  ['to keep its own session', { kind: 'keepalive', correlation: 1, session: 2 }, 'x x x x x x x'],
  ['to keep the session of another', { kind: 'keepalive', correlation: 1, session: 3 }, '. . . . . x .'],
  ['to end the session of another', command('session.close', [3]), '. . . . . x .'],
  ['what a new node needs', admin('invited'), '. . . . . x x'],
  [
    'an operation that nobody knows',
    { ...(read('queue.size', []) as Extract<Message, { kind: 'read' }>), operation: 9999 },
    '. . . . . x .',
  ],
  ['what cannot be read', { kind: 'command', correlation: 1, envelope: HASH }, '. . . . . x .'],
];

describe('rights', () => {
  for (const [what, message, may] of TABLE)
    describe(`for ${what}`, () => {
      const cells = may.split(' ');
      for (const [i, user] of USERS.entries())
        it(`${cells[i] === 'x' ? 'are' : 'are not'} \`${user}\``, () => {
          expect(answer(user, message)).to.equal(cells[i] === 'x' ? undefined : 'FORBIDDEN');
        });
    });

  it('are asked for by every operation but those about what is one’s own', () => {
    const free = Object.entries(OPERATIONS).filter(([, { needs, form }]) => {
      try {
        return form === 'command' && needs(encode(['x', 1]), 'x') === NOTHING;
      } catch {
        return false;
      }
    });
    expect(free.map(([name]) => name)).to.deep.equal([
      'session.open',
      'lane.void',
      'lane.confirm',
      'lock.release',
      'lock.news',
    ]);
  });

  it('are of nobody who speaks for another', () => {
    const forged = command('queue.enqueue', [Buffer.from('1')], { about: 'jobs', principal: 'ben' });
    expect(answer('write all', forged)).to.equal('FORBIDDEN');
  });

  it('are typed as they are shown', () => {
    for (const text of ['write queue=jobs* key=img:* read key=conf:*', 'read all', 'operate', 'write file=a=b'])
      expect(rightsText(readRights(text.split(' ')) as never)).to.equal(text);
    for (const wrong of ['queue=jobs', 'write', 'write jobs', 'read write all', 'write queue=', 'write user=x'])
      expect(readRights(wrong.split(' ')), wrong).to.be.a('string');
  });
});

describe('the backup permission', () => {
  const isAllowed = (message: Message) => answer('backup', message) === undefined;

  it('allows every request that a backup makes', () => {
    const requests = [
      admin('cache', { flush: true }),
      ...[{ probe: 's0' }, { group: 's0' }, { reading: 1 }, { chunk: HASH }].map((one) => admin('backup', one)),
      command('backup.done', [0]),
    ];
    expect(requests.filter((request) => !isAllowed(request))).to.deep.equal([]);
  });

  it('allows nothing else but keeping its own session', () => {
    const allowed = TABLE.filter(([, message]) => isAllowed(message)).map(([what]) => what);
    expect(allowed).to.deep.equal(['to empty the cache of a node', 'to keep its own session']);
    expect(isAllowed(admin('cache', { flush: true, capacity: 1 }))).to.equal(false);
    expect(isAllowed(admin('certificate'))).to.equal(false);
  });
});
