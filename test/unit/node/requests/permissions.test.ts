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
import type { BullMQJobFields } from '../../../../protocol/schema/services/queues/bullmq.js';
import { ORDER_FENCE } from '../../../../protocol/schema/services/queues/bullmq-format.js';
import { packPermissions } from '../../../../protocol/schema/services/users.js';
import { hashSecret } from '../../../../protocol/secrets/secret.js';
import { encodeEnvelope } from '../../../../protocol/wire/envelope.js';
import type { WireMessage } from '../../../../protocol/wire/messages.js';
import { bullMQJob, childOf } from '../../../support/services/bullmq-jobs.js';
import { positionAt } from '../../../support/services/test-replica.js';

const SECRET_HASH = hashSecret('a secret');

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
    machine.applyEntry(encodeCommandEntry(envelope), positionAt(++index));
  };
  run('session.open', ['operator', 10_000], '');
  run('session.open', ['own', 10_000], 'ann');
  run('session.open', ['of another', 10_000], 'ben');
  run('user.set', ['ann', packPermissions(rights), 0, SECRET_HASH, 0], '');
  const state = { coordinationIndex: index, users, sessions };
  return (
    checkLogin(state, { user: 'ann', hash: SECRET_HASH }) ?? checkPermissions(state, 'ann', requiredAccessOf(message))
  )?.code;
}

function commandRequest<N extends OperationName>(
  name: N,
  argument: ArgumentOf<N>,
  { about: target = '', fence = '', principal = 'ann' } = {},
): WireMessage {
  const header = { group: 'c', session: 2, lane: 1, confirmed: 0, deadline_ms: 1000, name: target, fence, principal };
  const envelope = encodeEnvelope({ ...header, operation: OPERATIONS[name].number, body: encode(argument) });
  return { kind: 'command', correlation: 1, envelope };
}

function readRequest<N extends OperationName>(name: N, argument: ArgumentOf<N>, target = ''): WireMessage {
  const header = { correlation: 1, deadline_ms: 1000, group: 'c', name: target, fence: '' };
  return { kind: 'read', ...header, operation: OPERATIONS[name].number, body: encode(argument) };
}

const adminRequest = (word: string, argument: unknown = {}): WireMessage => ({
  kind: 'admin',
  correlation: 1,
  deadline_ms: 1000,
  word,
  argument,
});

const ZERO_HASH = Buffer.alloc(32);
const enqueueCommand = commandRequest('queue.enqueue', [Buffer.from('1')], { about: 'jobs-1' });

/** The columns of `ACCESS_MATRIX`, in order. In each row of the matrix, `x` means allowed and `.` means forbidden. */
const PERMISSION_SETS = [
  'write queue=jobs*',
  'read queue=jobs*',
  'write key=img:* lock=a? file=img/* sem=pool',
  'read all',
  'write all',
  'operate',
  'join',
];
const ACCESS_MATRIX: [label: string, message: WireMessage, row: string][] = [
  ['enqueuing to queue jobs-1', enqueueCommand, 'x . . . x x .'],
  ['enqueuing to the default queue', commandRequest('queue.enqueue', [Buffer.from('1')]), '. . . . x x .'],
  [
    'an ack that produces to another queue',
    commandRequest('queue.ack', [[], [['mail', Buffer.from('1'), 0, 4]]] as never, { about: 'jobs' }),
    '. . . . x x .',
  ],
  ['reading the size of queue jobs', readRequest('queue.size', [], 'jobs'), 'x x . x x x .'],
  ['listing all queues', readRequest('queue.list', ['', '', 10]), '. . . x x x .'],
  ['acquiring a lock', commandRequest('lock.acquire', [1, [['ab', 3]], 0, 0, 0, 0, '']), '. . x . x x .'],
  [
    'acquiring two locks, one outside the permitted pattern',
    commandRequest('lock.acquire', [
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
  ['reading the holders of a lock', readRequest('lock.find', ['ab']), '. . x x x x .'],
  ['revoking a lock', commandRequest('lock.revoke', ['ab', 0]), '. . . . . x .'],
  ['acquiring semaphore permits', commandRequest('sem.acquire', [1, 'pool', 1, 0]), '. . x . x x .'],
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
  [
    'taking a shared cache line for a near cache',
    commandRequest('line.take', [1, 0], { about: 'img:1' }),
    '. . x x x x .',
  ],
  [
    'taking a cache line that may be exclusive',
    commandRequest('line.take', [2, 0], { about: 'img:1' }),
    '. . x . x x .',
  ],
  ['taking a cache line for writing', commandRequest('line.take', [3, 0], { about: 'img:1' }), '. . x . x x .'],
  [
    "opening a session as a node's cache",
    commandRequest('session.open', ['cache:n1', 10_000], { about: 'cache' }),
    '. . . . . x .',
  ],
  ['writing a key', commandRequest('line.write', [null, 0, null], { about: 'img:1' }), '. . x . x x .'],
  ['moving a file to another directory', commandRequest('file.move', ['img/a', 'etc/a', null]), '. . . . x x .'],
  ['removing a file', commandRequest('file.remove', ['img/a', null]), '. . x . x x .'],
  [
    'reading a file chunk',
    { kind: 'chunk_read', correlation: 1, deadline_ms: 1, hash: ZERO_HASH, fetch: true },
    '. . x x x x .',
  ],
  [
    'writing a file chunk',
    { kind: 'chunk_write', correlation: 1, hash: ZERO_HASH, data: ZERO_HASH, spread: true },
    '. . x . x x .',
  ],
  [
    'opening a file in another directory',
    { kind: 'file_open', correlation: 1, path: 'etc/a', version: 1, root: ZERO_HASH, first: 0, count: 1 },
    '. . . x x x .',
  ],
  [
    'raising the fencing token of a lock',
    commandRequest('queue.enqueue', [Buffer.from('1')], { about: 'jobs', fence: 'deploy:99' }),
    '. . . . x x .',
  ],
  [
    'ordering a BullMQ read with its fence',
    commandRequest('bullmq.status', [], { about: 'jobs', fence: ORDER_FENCE }),
    'x x . x x x .',
  ],
  [
    "using BullMQ's fence for another read",
    commandRequest('queue.size', [], { about: 'jobs', fence: ORDER_FENCE }),
    '. . . . x x .',
  ],
  ["reading a node's status", adminRequest('status'), '. . . x x x .'],
  ["reading a node's Raft messages", adminRequest('messages', { group: 'c' }), '. . . x x x .'],
  ["flushing a node's cache", adminRequest('cache', { flush: true }), '. . . . . x .'],
  ['partitioning a node', adminRequest('partition', { peers: null, way: 'both' }), '. . . . . x .'],
  ['removing a member', commandRequest('member.leave', ['n1']), '. . . . . x .'],
  ['creating a user', commandRequest('user.set', ['eve', [['operate', '', '']], 0, ZERO_HASH, 0]), '. . . . . x .'],
  ["a keepalive for the user's own session", { kind: 'keepalive', correlation: 1, session: 2 }, 'x x x x x x x'],
  ["a keepalive for another user's session", { kind: 'keepalive', correlation: 1, session: 3 }, '. . . . . x .'],
  ["closing another user's session", commandRequest('session.close', [3]), '. . . . . x .'],
  ['the request that a joining node makes', adminRequest('invited'), '. . . . . x x'],
  [
    'an unknown operation',
    { ...(readRequest('queue.size', []) as Extract<WireMessage, { kind: 'read' }>), operation: 9999 },
    '. . . . . x .',
  ],
  ['a malformed command', { kind: 'command', correlation: 1, envelope: ZERO_HASH }, '. . . . . x .'],
];

describe('permissions', () => {
  for (const [label, message, row] of ACCESS_MATRIX)
    describe(`for ${label}`, () => {
      const cells = row.split(' ');
      for (const [i, user] of PERMISSION_SETS.entries())
        it(`${cells[i] === 'x' ? 'allows' : 'forbids'} it with the permission \`${user}\``, () => {
          expect(errorCodeFor(user, message)).to.equal(cells[i] === 'x' ? undefined : 'FORBIDDEN');
        });
    });

  it('requires a permission for every command except those on the caller’s own session', () => {
    const unrestricted = Object.entries(OPERATIONS).filter(([, { needs, kind }]) => {
      try {
        return kind === 'command' && needs(encode(['x', 1]), 'x') === NO_PERMISSION;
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
      'line.release',
      'line.unbind',
      'line.abandon',
      'watch.close',
    ]);
  });

  it('requires the permissions of every queue and key that a BullMQ command or a spawn names', () => {
    const [body, about] = [encode(1), { about: '{t}a' }];
    const foreignFields: BullMQJobFields[] = [{ queue: '{t}b' }, childOf('{t}b', '1')];
    const requests = [
      ...foreignFields.flatMap((fields) => [
        commandRequest('bullmq.add', [0, [bullMQJob('', fields)], []], about),
        commandRequest('bullmq.stage', [1, [bullMQJob('', fields)]], about),
      ]),
      commandRequest('bullmq.schedule', ['id', 'upsert', []], about),
      readRequest('bullmq.schedulers', [0, 1, false], '{t}a'),
      readRequest('bullmq.values', ['client', ''], '{t}a'),
      commandRequest('queue.spawn', [1, 1, [], [['{t}b', body, []]]], about),
    ];
    for (const request of requests) {
      expect(errorCodeFor('write queue={t}a', request)).to.equal('FORBIDDEN');
      expect(errorCodeFor('write queue={t}* key={t}a:*', request)).to.not.equal('FORBIDDEN');
    }
  });

  it('forbids a command that names another user as its principal', () => {
    const forged = commandRequest('queue.enqueue', [Buffer.from('1')], { about: 'jobs', principal: 'ben' });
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
      adminRequest('cache', { flush: true }),
      ...[{ probe: 's0' }, { group: 's0' }, { reading: 1 }, { chunk: ZERO_HASH }].map((argument) =>
        adminRequest('backup', argument),
      ),
      commandRequest('backup.done', [0]),
    ];
    expect(requests.filter((request) => !isAllowed(request))).to.deep.equal([]);
  });

  it('allows only a cache flush and its own keepalive among the other requests', () => {
    const allowed = ACCESS_MATRIX.filter(([, message]) => isAllowed(message)).map(([label]) => label);
    expect(allowed).to.deep.equal(["flushing a node's cache", "a keepalive for the user's own session"]);
    expect(isAllowed(adminRequest('cache', { flush: true, capacity: 1 }))).to.equal(false);
    expect(isAllowed(adminRequest('certificate'))).to.equal(false);
  });
});
