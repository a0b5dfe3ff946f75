/** Tests the CLI's flags and queue settings for retry policies. */
import { expect } from 'chai';
import { encode } from '../../../../../protocol/encoding/codec.js';
import {
  createCommandContext,
  FakeCluster,
  runForErrorCode,
  runForResult,
} from '../../../../support/tui/command-fakes.js';

const POLICY = Object.entries({
  max_deliver: 0,
  backoff: 'fixed',
  backoff_ms: 30_000,
  backoff_max_ms: 3_600_000,
  jitter_percent: 20,
});

describe('retry policies in the CLI', () => {
  it('sends the retry flags of `produce` as job options', async () => {
    const cluster = new FakeCluster({ 'queue.add': [[12, 'added']] });
    const line =
      'produce jobs 5 --group a --max-deliver 0 --backoff fixed --backoff-delay 30s --backoff-max 1h --jitter 20%';
    expect(await runForResult(createCommandContext(cluster), line)).to.deep.equal({
      queue: 'jobs',
      id: 12,
      duplicate: false,
      replaced: null,
      blockedBy: null,
    });
    expect(cluster.requests.map(({ argument }) => argument)).to.deep.equal([
      [[[encode(5), [['group', 'a'], ...POLICY]]]],
    ]);
  });

  it("changes and shows a queue's policy with `queue set`", async () => {
    const cluster = new FakeCluster({
      'queue.configure': POLICY,
      'queue.settings': POLICY,
      'queue.throttling': [0, 0],
      'queue.find': [0, 0, 0, 0, 0, 0, [1, 0, 1, 1, false], 0, 0],
    });
    const line = 'queue jobs set max-deliver=0 backoff=fixed backoff-delay=30s backoff-max=1h jitter=20%';
    const { settings } = (await runForResult(createCommandContext(cluster), line)) as { settings: object };
    expect(cluster.requests[0]?.argument).to.deep.equal([POLICY]);
    expect(settings).to.include({ backoff: 'fixed', backoffDelay: 30_000, backoffMax: 3_600_000, jitter: 20 });
  });

  for (const [line, code] of Object.entries({
    'produce jobs 5 --backoff linear': 'USAGE',
    'produce jobs 5 --max-deliver 256': 'INVALID',
    'produce jobs 5 --max-deliver 3 --every 1m': 'USAGE',
    'queue jobs set backoff=5s': 'INVALID',
    'queue jobs set jitter=0.5': 'USAGE',
    'queue jobs set jitter=101%': 'INVALID',
  }))
    it(`rejects \`${line}\` without sending a request`, async () => {
      const cluster = new FakeCluster();
      expect(await runForErrorCode(createCommandContext(cluster), line)).to.equal(code);
      expect(cluster.requests).to.deep.equal([]);
    });
});
