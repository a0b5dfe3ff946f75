/** Tests the rate limits and timed pauses of the CLI: the requests that it sends and the results that it shows. */
import { expect } from 'chai';
import { renderText } from '../../../../../tui/commands/runtime/render.js';
import {
  createCommandContext,
  FakeCluster,
  runForErrorCode,
  runForResult,
  runLine,
} from '../../../../support/tui/command-fakes.js';

const SUMMARY = [0, 0, 0, 0, 0, 0, [1_000_000, 5, 30_000, 300_000, false]];
const RESPONSES = {
  'queue.find': [...SUMMARY, 0, 0],
  'queue.configure': [],
  'queue.settings': [],
  'queue.pause': 30_000,
  'queue.resume_group': null,
  'queue.throttle': ['ready', 30_000],
  'queue.throttling': [30_000, 0],
};

describe('CLI rate limits and timed pauses', () => {
  it('sends the rate, period, pause and message group of each command', async () => {
    const configure = (change: object) => ['queue.configure', [Object.entries(change)]];
    const requestByLine = {
      'queue jobs set rate=30/1m': configure({ rate: 30, rate_period_ms: 60_000 }),
      'queue jobs set group-rate=5/h': configure({ group_rate: 5, group_rate_period_ms: 3_600_000 }),
      'queue jobs set max-messages=5000000 max-bytes=8GiB': configure({ max_messages: 5_000_000, max_bytes: 2 ** 33 }),
      'queue jobs set partition-rate=5/h': configure({ partition_rate: 5, partition_rate_period_ms: 3_600_000 }),
      'queue jobs set rate=30': configure({ rate: 30, rate_period_ms: 1000 }),
      'queue jobs set group-rate=5': configure({ group_rate: 5, group_rate_period_ms: 1000 }),
      'queue jobs set rate-period=1m rate=30': configure({ rate: 30, rate_period_ms: 60_000 }),
      'queue jobs pause 30s': ['queue.pause', ['', 30_000]],
      'queue jobs pause 30s --group a': ['queue.pause', ['a', 30_000]],
      'queue jobs resume --group a': ['queue.resume_group', ['a']],
      'throttle s0.jobs.7.2 30s': ['queue.throttle', [7, 2, 30_000, false]],
      'throttle s0.jobs.7.2 30s --only-group': ['queue.throttle', [7, 2, 30_000, true]],
    };
    for (const [line, request] of Object.entries(requestByLine)) {
      const cluster = new FakeCluster(RESPONSES);
      await runForResult(createCommandContext(cluster), line);
      expect(cluster.requests.map(({ name, argument }) => [name, argument])[0], line).to.deep.equal(request);
    }
  });

  it('shows the status of a partition', async () => {
    const cluster = new FakeCluster({ 'queue.partition': Object.entries({ ready: 7, taken: 2, rate_limited_ms: 0 }) });
    const status = { queue: 'jobs', partition: 'acme', ready: 7, taken: 2, limit: null, limitedFor: null };
    expect(await runForResult(createCommandContext(cluster), 'queue-partition jobs acme')).to.deep.equal(status);
    expect(cluster.requests.map(({ argument }) => argument)).to.deep.equal([[[['partition', 'acme']]]]);
  });

  it('rejects a malformed rate or pause without sending a request', async () => {
    const cluster = new FakeCluster(RESPONSES);
    for (const line of [
      'queue jobs set rate=30/',
      'queue jobs set rate=30/often',
      'queue jobs set rate=1 --group a',
      'queue jobs pause --group a',
      'queue jobs pause 1s 2s',
      'queue jobs pause 32d',
      'throttle s0.jobs.7.2 32d',
    ])
      expect(await runForErrorCode(createCommandContext(cluster), line), line).to.equal('USAGE');
    expect(cluster.requests).to.deep.equal([]);
  });

  it('shows the rate limits and the rest of a pause with `queues`', async () => {
    const cluster = new FakeCluster({ 'queue.list': [['jobs', ...SUMMARY, 0, [30, 60_000, 5, 1000, 12_000]]] });
    const text = renderText(await runLine(createCommandContext(cluster), 'queues'), 'queues');
    expect(text).to.match(/rate +groupRate +pausedFor +bytes\n.* 30\/1m +5\/1s +12s/);
  });
});
