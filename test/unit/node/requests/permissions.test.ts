/** Tests authorization with a matrix of permissions and requests. Each cell is a test. */
import { expect } from 'chai';
import { encodeCommandEntry } from '../../../../node/engine/log-entries.js';
import { checkLogin, checkPermissions } from '../../../../node/requests/access.js';
import { requiredAccessOf } from '../../../../node/requests/required-permissions.js';
import { createCoordinationMachine } from '../../../../node/state-machine/create-machines.js';
import { encode } from '../../../../protocol/encoding/codec.js';
import { type ArgumentOf, OPERATIONS, type OperationName } from '../../../../protocol/schema/operations.js';
import {
  formatPermissions,
  NO_PERMISSION,
  parsePermissions,
} from '../../../../protocol/schema/primitives/permissions.js';
import { packPermissions } from '../../../../protocol/schema/services/users.js';
import { hashSecret } from '../../../../protocol/secrets/secret.js';
import { encodeEnvelope } from '../../../../protocol/wire/envelope.js';
import type { WireMessage } from '../../../../protocol/wire/messages.js';

const SECRET = hashSecret('a secret');

/** Returns the error code that a user with `permissions` gets for `message`, or undefined if the request is allowed. */
function errorCodeFor(permissions: string, message: WireMessage): string | undefined {
  const { machine, sessions, users } = createCoordinationMachine();
  const rights =
    permissions === 'join'
      ? [{ level: 'join', kind: '', names: '' } as const]
      : parsePermissions(permissions.split(' '));
  if (typeof rights === 'string') throw new Error(rights);
  let index = 0;
  const run = <N extends OperationName>(name: N, argument: ArgumentOf<N>, principal: string) => {
    const session = name === 'session.open' ? 0 : 1;
    const header = { group: 'c', session, lane: session, confirmed: 0, deadline_ms: 0, name: '', fence: '', principal };
    const envelope = encodeEnvelope({ ...header, operation: OPERATIONS[name].number, body: encode(argument) });
    machine.applyEntry(encodeCommandEntry(envelope), { index: ++index, term: 1, time: 0, version: 4 });
  };
  run('session.open', ['operator', 10_000], '');
  run('session.open', ['own', 10_000], 'ann');
  run('session.open', ['of another', 10_000], 'ben');
  run('user.set', ['ann', packPermissions(rights), 0, SECRET, 0], '');
  const state = { knownIndex: index, users, sessions };
  return (checkLogin(state, { user: 'ann', hash: SECRET }) ?? checkPermissions(state, 'ann', requiredAccessOf(message)))
    ?.code;
}

function command<N extends OperationName>(
  name: N,
  argument: ArgumentOf<N>,
  { about: target = '', fence = '', principal = 'ann' } = {},
): WireMessage {
  const header = { group: 'c', session: 2, lane: 1, confirmed: 0, deadline_ms: 1000, name: target, fence, principal };
  const envelope = encodeEnvelope({ ...header, operation: OPERATIONS[name].number, body: encode(argument) });
  return { kind: 'command', correlation: 1, envelope };
}

function read<N extends OperationName>(name: N, argument: ArgumentOf<N>, target = ''): WireMessage {
  const header = { correlation: 1, deadline_ms: 1000, group: 'c', name: target, fence: '' };
  return { kind: 'read', ...header, operation: OPERATIONS[name].number, body: encode(argument) };
}

const admin = (word: string, argument: unknown = {}): WireMessage => ({
  kind: 'admin',
  correlation: 1,
  deadline_ms: 1000,
  word,
  argument,
});

const HASH = Buffer.alloc(32);
const enqueueCommand = command('queue.enqueue', [Buffer.from('1')], { about: 'jobs-1' });

/** The columns of `REQUEST_MATRIX`, in order. In each row of the matrix, `x` means allowed and `.` means forbidden. */
const PERMISSION_SETS = [
  'write queue=jobs*',
  'read queue=jobs*',
  'write key=img:* lock=a? file=img/* sem=pool',
  'read all',
  'write all',
  'operate',
  'join',
];
const REQUEST_MATRIX: [label: string, message: WireMessage, row: string][] = [
  ['enqueuing to queue jobs-1', enqueueCommand, 'x . . . x x .'],
  ['enqueuing to the default queue', command('queue.enqueue', [Buffer.from('1')]), '. . . . x x .'],
  [
    'an ack that produces to another queue',
    command('queue.ack', [[], [['mail', Buffer.from('1'), 0, 4]]] as never, { about: 'jobs' }),
    '. . . . x x .',
  ],
  ['reading the size of queue jobs', read('queue.size', [], 'jobs'), 'x x . x x x .'],
  ['listing all queues', read('queue.list', ['', '', 10]), '. . . x x x .'],
  ['acquiring a lock', command('lock.acquire', [1, [['ab', 3]], 0, 0, 0, 0, '']), '. . x . x x .'],
  [
    'acquiring two locks, one outside the permitted pattern',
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
  ['reading the holders of a lock', read('lock.find', ['ab']), '. . x x x x .'],
  ['revoking a lock', command('lock.revoke', ['ab', 0]), '. . . . . x .'],
  ['acquiring semaphore permits', command('sem.acquire', [1, 'pool', 1, 0]), '. . x . x x .'],
  [
    'reading a cached key',
    { kind: 'cache_read', correlation: 1, deadline_ms: 1, key: 'img:1', flags: 0 },
    '. . x x x x .',
  ],
  [
    'reading a key that differs only in case',
    { kind: 'cache_read', correlation: 1, deadline_ms: 1, key: 'IMG:1', flags: 0 },
    '. . . x x x .',
  ],
  ['taking a shared cache line for a near cache', command('line.take', [1, 0], { about: 'img:1' }), '. . x x x x .'],
  ['taking a cache line that may be exclusive', command('line.take', [2, 0], { about: 'img:1' }), '. . x . x x .'],
  ['taking a cache line for writing', command('line.take', [3, 0], { about: 'img:1' }), '. . x . x x .'],
  [
    "opening a session as a node's cache",
    command('session.open', ['cache:n1', 10_000], { about: 'cache' }),
    '. . . . . x .',
  ],
  ['writing a key', command('line.write', [null, 0, null], { about: 'img:1' }), '. . x . x x .'],
  ['moving a file to another directory', command('file.move', ['img/a', 'etc/a', null]), '. . . . x x .'],
  ['removing a file', command('file.remove', ['img/a', null]), '. . x . x x .'],
  [
    'reading a file chunk',
    { kind: 'chunk_read', correlation: 1, deadline_ms: 1, hash: HASH, fetch: true },
    '. . x x x x .',
  ],
  [
    'writing a file chunk',
    { kind: 'chunk_write', correlation: 1, hash: HASH, data: HASH, spread: true },
    '. . x . x x .',
  ],
  [
    'raising the fencing token of a lock',
    command('queue.enqueue', [Buffer.from('1')], { about: 'jobs', fence: 'deploy:99' }),
    '. . . . x x .',
  ],
  ["reading a node's status", admin('status'), '. . . x x x .'],
  ["flushing a node's cache", admin('cache', { flush: true }), '. . . . . x .'],
  ['partitioning a node', admin('partition', { peers: null, way: 'both' }), '. . . . . x .'],
  ['removing a member', command('member.leave', ['n1']), '. . . . . x .'],
  ['creating a user', command('user.set', ['eve', [['operate', '', '']], 0, HASH, 0]), '. . . . . x .'],
  ["a keepalive for the user's own session", { kind: 'keepalive', correlation: 1, session: 2 }, 'x x x x x x x'],
  ["a keepalive for another user's session", { kind: 'keepalive', correlation: 1, session: 3 }, '. . . . . x .'],
  ["closing another user's session", command('session.close', [3]), '. . . . . x .'],
  ['the request that a joining node makes', admin('invited'), '. . . . . x x'],
  [
    'an unknown operation',
    { ...(read('queue.size', []) as Extract<WireMessage, { kind: 'read' }>), operation: 9999 },
    '. . . . . x .',
  ],
  ['a malformed command', { kind: 'command', correlation: 1, envelope: HASH }, '. . . . . x .'],
];

describe('permissions', () => {
  for (const [label, message, row] of REQUEST_MATRIX)
    describe(`for ${label}`, () => {
      const cells = row.split(' ');
      for (const [i, user] of PERMISSION_SETS.entries())
        it(`${cells[i] === 'x' ? 'allows' : 'forbids'} it with the permission \`${user}\``, () => {
          expect(errorCodeFor(user, message)).to.equal(cells[i] === 'x' ? undefined : 'FORBIDDEN');
        });
    });

  it('requires a permission for every command except those on the caller’s own session', () => {
    const unrestricted = Object.entries(OPERATIONS).filter(([, { needs, form }]) => {
      try {
        return form === 'command' && needs(encode(['x', 1]), 'x') === NO_PERMISSION;
      } catch {
        return false;
      }
    });
    expect(unrestricted.map(([name]) => name)).to.deep.equal([
      'session.open',
      'lane.void',
      'lane.confirm',
      'lock.release',
      'lock.news',
    ]);
  });

  it('forbids a command that names another user as its principal', () => {
    const forged = command('queue.enqueue', [Buffer.from('1')], { about: 'jobs', principal: 'ben' });
    expect(errorCodeFor('write all', forged)).to.equal('FORBIDDEN');
  });

  it('parses and formats permissions in the same syntax, and rejects malformed ones', () => {
    for (const text of ['write queue=jobs* key=img:* read key=conf:*', 'read all', 'operate', 'write file=a=b'])
      expect(formatPermissions(parsePermissions(text.split(' ')) as never)).to.equal(text);
    for (const malformed of ['queue=jobs', 'write', 'write jobs', 'read write all', 'write queue=', 'write user=x'])
      expect(parsePermissions(malformed.split(' ')), malformed).to.be.a('string');
  });
});

describe('the backup permission', () => {
  const isAllowed = (message: WireMessage) => errorCodeFor('backup', message) === undefined;

  it('allows every request that a backup makes', () => {
    const requests = [
      admin('cache', { flush: true }),
      ...[{ probe: 's0' }, { group: 's0' }, { reading: 1 }, { chunk: HASH }].map((argument) =>
        admin('backup', argument),
      ),
      command('backup.done', [0]),
    ];
    expect(requests.filter((request) => !isAllowed(request))).to.deep.equal([]);
  });

  it('allows only a cache flush and its own keepalive among the other requests', () => {
    const allowed = REQUEST_MATRIX.filter(([, message]) => isAllowed(message)).map(([label]) => label);
    expect(allowed).to.deep.equal(["flushing a node's cache", "a keepalive for the user's own session"]);
    expect(isAllowed(admin('cache', { flush: true, capacity: 1 }))).to.equal(false);
    expect(isAllowed(admin('certificate'))).to.equal(false);
  });
});
