/**
 * Tests that data directories, backups and recordings of released versions still load and serve their contents. The
 * data directories of the latest release are in `release-compatibility.test.ts`.
 */
import { join } from 'node:path';
import { buffer, text } from 'node:stream/consumers';
import { expect } from 'chai';
import type { ConcordError } from '../../../protocol/errors.js';
import { isRetired, OPERATIONS, type OperationName } from '../../../protocol/schema/operations.js';
import { RandomChoices } from '../../differential/random-choices.js';
import { ValueGenerator } from '../../differential/value-generator.js';
import { projectRoot } from '../../mutations/project-files.js';
import { expectRejection } from '../../support/processes/local-cluster.js';
import {
  fixturePath,
  useArchivedCluster,
  useRecoveredCluster,
  useRestoredCluster,
} from '../../support/released/clusters.js';
import { testContentsOfRelease020 } from '../../support/released/contents-0.2.0.js';
import { testContentsOfRelease030 } from '../../support/released/contents-0.3.0.js';
import { testContentsOfRelease040 } from '../../support/released/contents-0.4.0.js';
import { testContentsOfRelease050 } from '../../support/released/contents-0.5.0.js';
import { testArchiveOfRelease060, testBackupOfRelease060 } from '../../support/released/contents-0.6.0.js';
import { testArchiveOfRelease070, testBackupOfRelease070 } from '../../support/released/contents-0.7.0.js';
import { testContentsOfRelease080 } from '../../support/released/contents-0.8.0.js';
import { testArchiveOfRelease090, testContentsOfRelease090 } from '../../support/released/contents-0.9.0.js';
import { testContentsOfRelease0100 } from '../../support/released/contents-0.10.0.js';
import { PseudoTerminal } from '../../support/tui/pseudo-terminal.js';

const [LEFT_ARROW, CTRL_D] = ['\u001b[D', '\u0004'];

describe('the data directories of commit b0681a1', () => {
  const released = useArchivedCluster('b0681a1');

  it('preserves every queue with its messages in order', async () => {
    const { cluster } = released;
    for (const queue of ['mail', 'jobs{a}', 'done{a}', 'queue with spaces'])
      expect(await cluster.queue(queue).size(), queue).to.equal(5);
    const queue = cluster.queue('default');
    expect(await queue.size()).to.equal(111);
    const messages = await Promise.all(Array.from({ length: 111 }, () => queue.dequeue()));
    const bodies = messages.map((message) => message?.body);
    expect(bodies[0]).to.include({ i: 11900 });
    expect(bodies.slice(-2)).to.deep.equal(['fenced', 'fenced2']);
  });

  it("preserves a semaphore's permits and the fencing tokens of released locks", async () => {
    const { cluster } = released;
    expect((await cluster.read('sem.find', ['pool'])).value).to.deep.equal([3, 3, [], 0]);
    const { token } = await cluster.lock('build').acquire();
    expect(token, 'higher than the last stored token').to.be.above(8);
  });

  it('still rejects a stale fencing token', async () => {
    const staleWrite = released.cluster.queue().enqueue('late', { fence: 'build:5' });
    await expectRejection(staleWrite, 'FENCED');
  });

  it('returns all metrics in one response, because the CLI of that version does not paginate', async () => {
    const { value } = await released.cluster.admin('metrics', { pattern: '' });
    expect(value).to.be.an('array').that.is.not.empty;
  });
});

describe('the data directories of commit bb9b011', () => {
  const released = useArchivedCluster('bb9b011');

  it('preserves queues with their delivery counts, delayed jobs and dead letters', async () => {
    const { cluster } = released;
    expect(await cluster.queue().size()).to.equal(11);
    expect((await cluster.queue().dequeue())?.body).to.include({ i: 8990 });
    const jobs = await cluster.queue('jobs').consume({ n: 10 });
    expect(jobs.map(({ deliveries }) => deliveries).sort()).to.deep.equal([1, 1, 1, 1, 1, 2]);
    const peekRows = async (queue: string, state: 'dead' | '') =>
      (await cluster.read('queue.peek', [state, 9, 0, 10], { queue })).value as unknown[];
    expect(await peekRows('later', '')).to.have.lengthOf(1);
    const [ship] = await peekRows('ships', 'dead');
    expect(ship).to.include('no harbour');
  });

  it('preserves key values and deletions', async () => {
    const { cluster } = released;
    expect(await cluster.cache().getMany(['city', 'temp', 'gone'])).to.deep.equal(
      new Map<string, unknown>([
        ['city', 'Bergen'],
        ['temp', 5],
      ]),
    );
    expect((await cluster.read('sem.find', ['pool'])).value).to.deep.equal([3, 3, [], 0]);
  });

  it('preserves files with their versions, and can restore a removed file', async () => {
    const { files } = released.cluster;
    expect(await text(files.get('notes/a.txt'))).to.equal('second text, longer\n');
    expect(await files.versions('notes/a.txt')).to.have.lengthOf(2);
    expect((await buffer(files.get('img/logo2.bin'))).length).to.equal(300_000);
    const paths: string[] = [];
    for await (const { path } of files.list()) paths.push(path);
    expect(paths).not.to.include('old.txt');
    const [, kept] = await files.versions('old.txt');
    await files.revert('old.txt', kept?.version ?? 0);
    expect((await files.stat('old.txt'))?.size)
      .to.equal(kept?.size)
      .and.be.above(0);
  });
});

describe('the data directories of release 0.2.0', () => {
  testContentsOfRelease020(useArchivedCluster('1c86feaa'));
});

describe('the data directories of release 0.3.0', () => {
  testContentsOfRelease030(useArchivedCluster('9ab543ee'));
});

describe('the data directories of release 0.4.0', () => {
  testContentsOfRelease040(useArchivedCluster('ba19ee70'));
});

describe('the data directories of release 0.5.0', () => {
  testContentsOfRelease050(useArchivedCluster('5c185bb0'));
});

describe('the data directories of release 0.6.0', () => {
  testArchiveOfRelease060(useArchivedCluster('49d5bfd0'));
});

describe('the data directories of release 0.7.0', () => {
  testArchiveOfRelease070(useArchivedCluster('dd4cb750'));
});

describe('the data directories of release 0.8.0', () => {
  testContentsOfRelease080(useArchivedCluster('7f0f4a0f'));
});

describe('the data directories of release 0.9.0', () => {
  testArchiveOfRelease090(useArchivedCluster('0d57e965'));
});

for (const { version, commit, testContents } of [
  { version: '0.2.0', commit: '1c86feaa', testContents: testContentsOfRelease020 },
  { version: '0.3.0', commit: '9ab543ee', testContents: testContentsOfRelease030 },
  { version: '0.4.0', commit: 'ba19ee70', testContents: testContentsOfRelease040 },
  { version: '0.5.0', commit: '5c185bb0', testContents: testContentsOfRelease050 },
  { version: '0.6.0', commit: '49d5bfd0', testContents: testBackupOfRelease060 },
  { version: '0.7.0', commit: 'dd4cb750', testContents: testBackupOfRelease070 },
  { version: '0.8.0', commit: '7f0f4a0f', testContents: testContentsOfRelease080 },
  { version: '0.9.0', commit: '0d57e965', testContents: testContentsOfRelease090 },
  { version: '0.10.0', commit: '69a19e04', testContents: testContentsOfRelease0100 },
]) {
  describe(`the backup of release ${version}`, () => {
    const released = useRestoredCluster(commit);

    it('serves every read before its first write', async () => {
      const generator = new ValueGenerator(new RandomChoices(1));
      const ordinary = { hints: [], boundaryChance: 0, unusualChance: 0, names: ['jobs'] };
      const unknown: string[] = [];
      for (const [name, operation] of Object.entries(OPERATIONS))
        if (operation.kind === 'read' && !isRetired(operation))
          await released.cluster
            .read(name as OperationName, generator.generate(operation.argument, ordinary) as never)
            .catch(({ code }: ConcordError) => code === 'UNKNOWN_COMMAND' && unknown.push(name));
      expect(unknown).to.deep.equal([]);
    });

    testContents(released);
  });

  describe(`the backup of release ${version} in twice as many shards`, () => {
    testContents(useRestoredCluster(commit, 2));
  });

  describe(`a backup that is recovered from a data directory of release ${version}`, () => {
    testContents(useRecoveredCluster(commit));
  });
}

describe('the recording of release 0.2.0', () => {
  it('replays with its nodes and command output, and rewinds', async () => {
    await replayRecording('1c86feaa', ['n1 ●', 'n2 ●', 'n3 ★', 'read city @n2', 'Tromsø'], 'size orders');
  });
});

describe('the recording of release 0.3.0', () => {
  it('replays with its nodes, queues, files, events and command output, and rewinds', async () => {
    const panels = ['n1 ●', 'n2 ●', 'n3 ★', 'hooks', 'imports', 'notes/a.txt', 'n1 was killed'];
    await replayRecording('9ab543ee', [...panels, 'produce jobs 1', 'acquire deploy', 'kill n1'], 'started n1');
  });
});

describe('the recording of release 0.5.0', () => {
  it('replays a failover with its nodes and command output, and rewinds', async () => {
    await replayRecording('5c185bb0', ['n1 ●', 'n2 ✖', 'n3 ★', 'term 2', 'dequeue'], '› size');
  });
});

describe('the recording of release 0.6.0', () => {
  it('replays a failover with its nodes and command output, and rewinds', async () => {
    await replayRecording('49d5bfd0', ['n1 ★', 'n2 ✖', 'n3 ●', 'term 2', 'dequeue'], '› size');
  });
});

describe('the recording of release 0.7.0', () => {
  it('replays a failover with its nodes and command output, and rewinds', async () => {
    await replayRecording('dd4cb750', ['n1 ★', 'n2 ✖', 'n3 ●', 'term 3', 'dequeue'], '› size');
  });
});

describe('the recording of release 0.8.0', () => {
  it('replays a failover with its nodes and command output, and rewinds', async () => {
    await replayRecording('7f0f4a0f', ['n1 ★', 'n2 ✖', 'n3 ●', 'term 2', 'dequeue'], '› save');
  });
});

describe('the recording of release 0.9.0', () => {
  it('replays a failover with its nodes and command output, and rewinds', async () => {
    await replayRecording('0d57e965', ['n1 ★', 'n2 ✖', 'n3 ●', 'term 2', 'dequeue'], '› size');
  });
});

describe('the recording of release 0.10.0', () => {
  it('replays a failover with its nodes and command output, and rewinds', async () => {
    await replayRecording('69a19e04', ['n1 ●', 'n2 ✖', 'n3 ★', 'term 3', 'dequeue'], '› size');
  });
});

/** Expects `texts` and `lateText` on the last screen, and then rewinds 3 s to a screen without `lateText`. */
async function replayRecording(commit: string, texts: readonly string[], lateText: string): Promise<void> {
  const main = join(projectRoot(), 'dist/tui/main.js');
  const terminal = new PseudoTerminal(main, ['replay', fixturePath(`${commit}.recording`)], { columns: 120, rows: 40 });
  try {
    for (const part of [...texts, lateText]) await terminal.waitForText(part);
    terminal.sendKeys(LEFT_ARROW.repeat(30));
    await terminal.until(`a moment before "${lateText}"`, (screen) => !screen.text().includes(lateText));
    terminal.sendKeys(CTRL_D);
    expect(await terminal.exited).to.equal(0);
  } finally {
    await terminal.close();
  }
}
