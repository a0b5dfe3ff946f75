import { expect } from 'chai';
import { type Contents, type Item, identityOf, toJobItem } from '../../../../tui/bullmq-move/contents.js';
import { decodeLedger, type Entry, encodeEntry } from '../../../../tui/bullmq-move/ledger.js';
import { createFindings, planQueue } from '../../../../tui/bullmq-move/plan.js';
import type { Side } from '../../../../tui/bullmq-move/queue-ends.js';
import { createJob, MemoryQueue } from '../../../moves/memory-move.js';

const toItem = (...job: Parameters<typeof createJob>) => toJobItem(createJob(...job), 5000);
const VERSIONS = {
  waiting: toItem('x'),
  updated: toItem('x', 'waiting', { data: '1' }),
  attempted: toItem('x', 'waiting', { processedOn: '2000' }),
  failed: toItem('x', 'failed', { processedOn: '2000' }),
  completed: toItem('x', 'completed', { processedOn: '2000' }),
  missing: undefined,
};
const [WAITING, FAILED] = [VERSIONS.waiting.fingerprint, VERSIONS.failed.fingerprint];
const COPIED: Entry = {
  key: 'k',
  kind: 'job',
  timestamp: 1000,
  ids: { source: 'x', target: 'x' },
  fingerprints: { source: WAITING, target: WAITING },
  origin: 'source',
  isSettled: true,
};
const LEDGERS = {
  'never copied': [],
  copied: [COPIED],
  'copied as failed': [{ ...COPIED, fingerprints: { source: FAILED, target: FAILED } }],
  'copied from the target': [{ ...COPIED, origin: 'target' }],
  'copied by 0.6.0': decodeLedger(['1000 x'], {}).entries,
  announced: [{ ...COPIED, isSettled: false, fingerprints: { source: WAITING, target: 'unmatched' } }],
} satisfies Record<string, Entry[]>;

type Items = Item | Item[] | undefined;
type Version = keyof typeof VERSIONS;
type Resumed = Side | 'both' | 'neither';

async function plan(source: Items, target: Items, entries: Entry[] = [], resumed: Resumed = 'neither') {
  const toContents = (items: Items): Contents => ({
    listed: [],
    items: new Map([items ?? []].flat().map((item) => [identityOf(item, item.id), item])),
    busyIds: new Set(),
  });
  const ends = {
    source: new MemoryQueue().open('Redis', () => {}),
    target: new MemoryQueue().open('Concord', () => {}),
  };
  const ran = { source: ['source', 'both'].includes(resumed), target: ['target', 'both'].includes(resumed) };
  const history = { entries, ran, issuedId: 0, lastOrigin: 'source', wasTargetRunning: false } as const;
  const contents = { source: toContents(source), target: toContents(target) };
  return (await planQueue(ends, contents, history, {}, createFindings())).pairs;
}

describe('the planner of a move', () => {
  const decisions: [ledger: keyof typeof LEDGERS, source: Version, target: Version, Resumed, decider: Side | 'user'][] =
    [
      ['never copied', 'waiting', 'missing', 'neither', 'source'],
      ['never copied', 'missing', 'waiting', 'source', 'target'],
      ['never copied', 'waiting', 'completed', 'neither', 'target'],
      ['copied', 'waiting', 'waiting', 'neither', 'target'],
      ['copied', 'waiting', 'waiting', 'source', 'source'],
      ['copied', 'updated', 'waiting', 'neither', 'source'],
      ['copied', 'waiting', 'updated', 'source', 'target'],
      ['copied', 'attempted', 'updated', 'neither', 'source'],
      ['copied', 'missing', 'waiting', 'neither', 'source'],
      ['copied', 'completed', 'waiting', 'neither', 'source'],
      ['copied', 'waiting', 'missing', 'neither', 'target'],
      ['copied', 'waiting', 'missing', 'source', 'source'],
      ['copied', 'waiting', 'missing', 'target', 'target'],
      ['copied', 'waiting', 'missing', 'both', 'user'],
      ['copied', 'waiting', 'completed', 'source', 'user'],
      ['copied', 'missing', 'waiting', 'target', 'user'],
      ['copied as failed', 'waiting', 'missing', 'target', 'source'],
      ['copied as failed', 'missing', 'waiting', 'both', 'target'],
      ['copied from the target', 'missing', 'waiting', 'source', 'source'],
      ['copied from the target', 'missing', 'waiting', 'both', 'user'],
      ['copied by 0.6.0', 'waiting', 'missing', 'target', 'target'],
      ['copied by 0.6.0', 'completed', 'waiting', 'target', 'user'],
      ['announced', 'waiting', 'missing', 'target', 'source'],
      ['announced', 'missing', 'waiting', 'neither', 'source'],
      ['announced', 'waiting', 'attempted', 'target', 'target'],
      ['announced', 'updated', 'completed', 'neither', 'target'],
    ];
  for (const [ledger, source, target, resumed, decider] of decisions)
    it(`lets the ${decider} decide on a job that was ${ledger} (source: ${source}, target: ${target}, resumed: ${resumed})`, async () => {
      const pairs = await plan(VERSIONS[source], VERSIONS[target], LEDGERS[ledger], resumed);
      expect(pairs.map(({ isDisputed, winner }) => (isDisputed ? 'user' : winner))).to.deep.equal([decider]);
    });

  for (const [rule, id, rival, kept] of [
    ['renames a generated id that both sides have', '7', { timestamp: '2000' }, ['source redis-7', 'target 7']],
    ['drops a newer duplicate on the target', 'x', { timestamp: '2000' }, ['source x']],
    ['drops a newer duplicate on the source', 'x', { timestamp: '500' }, ['target x']],
    ['keeps a newer duplicate that has started', 'x', { timestamp: '2000', processedOn: '3000' }, ['target x']],
  ] as const)
    it(rule, async () => {
      const pairs = await plan(toItem(id), toItem(id, 'waiting', rival));
      const winners = pairs.filter((pair) => pair.winner && pair[pair.winner]);
      expect(winners.map(({ winner, targetId }) => `${winner} ${targetId}`)).to.deep.equal(kept);
    });

  it('leaves a deduplication id with the duplicate that stays', async () => {
    const toItems = (jobId: string, timestamp: string): Item[] => [
      toItem(jobId, 'waiting', { timestamp, deid: 'd' }),
      { kind: 'dedup', id: 'd', fingerprint: FAILED, started: 0, dedup: { id: 'd', jobId, expires: 1 } },
    ];
    const pairs = await plan(toItems('newer', '2000'), toItems('older', '1000'), [], 'source');
    expect(pairs.map(({ winner }) => winner)).to.deep.equal(['target', 'target', 'target']);
  });
});

describe('the ledger of a move', () => {
  const lines: [string, Partial<Entry>][] = [
    ['[1,"k","1000",0,1,"+lKABWgay6R","+lKABWgay6R","x"]', COPIED],
    [
      '[1,"k","1000",0,0,"-RXyYIfp6g8","","7","redis-7"]',
      {
        isSettled: false,
        fingerprints: { source: FAILED, target: 'unmatched' },
        ids: { source: '7', target: 'redis-7' },
      },
    ],
    [
      '[1,"k","scheduler",1,1,"","?","s"]',
      { kind: 'scheduler', origin: 'target', fingerprints: { source: 'unmatched', target: 'unrecorded' } },
    ],
  ];
  for (const [line, fields] of lines)
    it(`reads and writes ${line} as release 0.7.0 does`, () => {
      const [entry] = decodeLedger([line], { rounds: [1] }).entries;
      expect(entry).to.deep.include(fields);
      expect(encodeEntry(entry as Entry, 1)).to.equal(line);
    });

  it('reads the lines of release 0.6.0', () => {
    const { entries } = decodeLedger(['1000 7', 'scheduler 7', 'limits'], { issuedId: 7 });
    expect(entries.map(({ kind, ids }) => `${kind} ${ids.target}`)).to.deep.equal([
      'job redis-7',
      'scheduler 7',
      'limit concurrency',
      'limit rate',
    ]);
  });

  it('deletes an entry only once the record names the round of the deletion', () => {
    const stored = [encodeEntry({ ...COPIED, isDeleted: true }, 2), encodeEntry(COPIED, 1)];
    expect(stored[0]).to.contain('[2,"k","",');
    expect([[1], [1, 2]].map((rounds) => decodeLedger(stored, { rounds }).entries)).to.deep.equal([[COPIED], []]);
  });
});
