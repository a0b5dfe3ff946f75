/** Tests the human-readable message that the TUI shows after a successful command. */
import { expect } from 'chai';
import { summarizeReply } from '../../../../../tui/commands/runtime/reply-presentation.js';
import { okReply } from '../../../../support/tui/fake-cluster.js';

const acquireResult = { lock: 'deploy', mode: 'x', token: 8, session: 7 };
const FILE_DELETED_MESSAGE =
  'deleted img/logo.png; for 24 hours, `revert` can restore a version listed by `versions img/logo.png`';

describe('success message of a command', () => {
  for (const [line, result, message] of [
    ['enqueue 5', { queue: 'default', id: 12 }, 'added message 12 to queue default'],
    [
      'produce jobs 5 --dedup a',
      { queue: 'jobs', id: 3, duplicate: true },
      'duplicate of message 3 in queue jobs: nothing was added',
    ],
    [
      'acquire deploy',
      acquireResult,
      'you hold deploy exclusively until `release deploy` or exit; fencing token deploy:8',
    ],
    [
      'try deploy --hold 1m',
      acquireResult,
      'you hold deploy exclusively for 1m 00s, or until `release deploy`; fencing token deploy:8',
    ],
    // A suggested command quotes the name if necessary, so that it can be typed as shown.
    [
      'acquire "a lock"',
      { ...acquireResult, lock: 'a lock' },
      'you hold a lock exclusively until `release "a lock"` or exit; fencing token "a lock:8"',
    ],
    ['convert deploy x', acquireResult, 'converted: you hold deploy exclusively; fencing token deploy:8'],
    [
      'campaign cron me',
      { election: 'cron', token: 8 },
      'you lead cron until `resign cron` or exit; fencing token cron:8',
    ],
    [
      'queue "a queue" pause',
      { queue: 'a queue' },
      'paused queue a queue: no messages are delivered until `queue "a queue" resume`',
    ],
    [
      'acquire a b',
      [
        { ...acquireResult, lock: 'a', mode: 's' },
        { ...acquireResult, lock: 'b' },
      ],
      'you hold a (shared) and b (exclusive) until you release them or exit; fencing tokens a:8 b:8',
    ],
    ['release deploy', { lock: 'deploy', held: 0 }, 'released deploy'],
    ['release deploy', { lock: 'deploy', held: 1 }, 'you still hold deploy: release it 1 more time'],
    ['write city Oslo', { key: 'city', version: 2 }, 'written on n1; other cached copies are invalidated'],
    [
      'put logo.png img/logo.png',
      { path: 'img/logo.png', size: 12_300, on: ['n1', 'n2'], missing: ['n3'] },
      'stored img/logo.png (12.3 kB) on n1 and n2; not yet on n3',
    ],
    ['get img/logo.png', { size: 12_300, from: 'n2', to: 'logo.png' }, 'downloaded 12.3 kB to logo.png from n2'],
    ['rm img/logo.png', { path: 'img/logo.png', version: 7 }, FILE_DELETED_MESSAGE],
    ['evict never', { key: 'never', state: 'I' }, 'dropped the copy of never from the cache of n1'],
    ['kill n1', { node: 'n1', state: 'killed', pid: null }, 'killed n1: `start n1` restarts it'],
    ['transfer n2 --all', [{}, {}], 'transferred the leadership of 2 groups to n2'],
    ['heal', { faults: [] }, 'no active faults'],
    ['use auto', { node: 'auto' }, 'commands now go to the current leader'],
  ] as const) {
    it(`formats the result of \`${line}\` as "${message}"`, () => {
      expect(summarizeReply(okReply(line, result))).to.equal(message);
    });
  }

  it('reports an empty queue or a missing key', () => {
    const notFound = { found: false } as const;
    expect(summarizeReply(okReply('dequeue', null, notFound))).to.equal('queue default is empty');
    expect(summarizeReply(okReply('read city', null, notFound))).to.equal('key city does not exist');
  });

  it('is empty if the result needs no explanation or the command is unknown', () => {
    expect(summarizeReply(okReply('nodes', [{ id: 'n1' }]))).to.equal('');
    expect(summarizeReply(okReply('get notes.txt -', { size: 5, from: 'n2', text: 'hello' }))).to.equal('');
    expect(summarizeReply(okReply('no such word', 5))).to.equal('');
  });
});
