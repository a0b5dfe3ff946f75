/** Tests the queue commands of the CLI: the requests that they send and the results that they return. */

import { expect } from 'chai';
import { encode } from '../../../../../protocol/encoding/codec.js';
import { ConcordError } from '../../../../../protocol/errors.js';
import type { ArgumentOf } from '../../../../../protocol/schema/operations.js';
import { fromPairs } from '../../../../../protocol/schema/primitives/named-values.js';
import { renderText } from '../../../../../tui/commands/runtime/render.js';
import { summarizeReply } from '../../../../../tui/commands/runtime/reply-presentation.js';
import {
  createCommandContext,
  FakeCluster,
  jobPage,
  jobResponse,
  type RecordedRequest,
  runForErrorCode,
  runForResult,
  runLine,
} from '../../../../support/tui/command-fakes.js';

const DEFAULT_SETTINGS = [1_000_000, 5, 30_000, 300_000, false];
const QUEUE_FIND_RESPONSE = [0, 0, 0, 0, 0, 0, DEFAULT_SETTINGS, 0, 0];
/** Fake cluster responses, by operation, for a queue with default settings. */
const SETTINGS_RESPONSES = {
  'queue.find': QUEUE_FIND_RESPONSE,
  'queue.configure': [],
  'queue.settings': [],
  'queue.throttling': [0, 0],
};
const configureRequest = (change: object) => ['queue.configure', [Object.entries(change)]];

describe('CLI queue commands', () => {
  /** Runs `line` and returns the operation, argument and queue of each request that it sent. */
  async function sentRequests(line: string, responses: Record<string, unknown>) {
    const cluster = new FakeCluster(responses);
    await runForResult(createCommandContext(cluster), line);
    return cluster.requests.map(({ name, argument, options }) => [name, argument, options?.queue]);
  }

  it('adds a message with `produce` or `publish`, passing all options', async () => {
    const responses = { 'queue.produce': [[12, false]] };
    expect(await runForResult(createCommandContext(new FakeCluster(responses)), 'produce jobs {id: 7}')).to.deep.equal({
      queue: 'jobs',
      id: 12,
      duplicate: false,
      replaced: null,
      blockedBy: null,
    });
    expect(
      await sentRequests('publish(mail, hi) --delay 5s --priority 9 --dedup a --expire 1m --every 1h', responses),
    ).to.deep.equal([['queue.produce', [[[encode('hi'), 5000, 9, 'a', 60_000]], 3_600_000], 'mail']]);
    expect(await runForErrorCode(createCommandContext(new FakeCluster()), 'produce jobs 5 --priority 10')).to.equal(
      'USAGE',
    );
  });

  it('adds a message to a message group with `produce --group`', async () => {
    const responses = { 'queue.line': [[12, false]] };
    expect(await sentRequests('produce jobs {pay: 7} --group "customer 7" --priority 9', responses)).to.deep.equal([
      ['queue.line', ['customer 7', [[encode({ pay: 7 }), 0, 9, '', 0]]], 'jobs'],
    ]);
    expect(
      await runForErrorCode(createCommandContext(new FakeCluster(responses)), 'produce jobs 5 --group a --delay 1s'),
    ).to.equal('USAGE');
  });

  it('reports which message a unique message replaced, and which it waits for', async () => {
    const responses = { 'queue.add': [[12, 'added', 11, 9]] };
    const line = 'produce jobs 5 --unique k --on-duplicate debounce --delay 1s --max-wait 1m';
    const options = Object.entries({ delay_ms: 1000, unique: 'k', on_duplicate: 'debounce', max_wait_ms: 60_000 });
    expect(await sentRequests(line, responses)).to.deep.equal([['queue.add', [[[encode(5), options]]], 'jobs']]);
    expect(await runForResult(createCommandContext(new FakeCluster(responses)), line)).to.deep.equal({
      queue: 'jobs',
      id: 12,
      duplicate: false,
      replaced: 11,
      blockedBy: 9,
    });
  });

  for (const flags of [
    '--on-duplicate replace',
    '--unique k --on-duplicate update',
    '--unique k --on-duplicate debounce',
    '--unique k --max-wait 1m',
    '--unique k --on-duplicate debounce --delay 2m --max-wait 1m',
    '--unique k --dedup d',
    '--unique k --every 1s',
  ])
    it(`rejects \`produce ${flags}\``, async () => {
      expect(await runForErrorCode(createCommandContext(new FakeCluster()), `produce jobs 5 ${flags}`)).to.equal(
        'USAGE',
      );
    });

  for (const [action, operation, ids, verb] of [
    ['retry', 'queue.retry_many', [2, 1], 'retried'],
    ['cancel', 'queue.discard_many', [1, 2], 'removed'],
  ] as const)
    it(`sends all jobs of the flow in one command for \`job ${action} --flow\``, async () => {
      const isRoot = ({ argument }: RecordedRequest) => (argument as [number])[0] === 1;
      const responses = {
        'queue.get': (request: RecordedRequest) =>
          isRoot(request) ? jobResponse(1, 'dead') : jobResponse(2, 'dead', { parent: { queue: 'jobs', id: 1 } }),
        'queue.children': (request: RecordedRequest) =>
          isRoot(request) ? [1, [['jobs', 2, 'dead', null, '']]] : [0, []],
        [operation]: 2,
      };
      const line = `job jobs 2 ${action} --flow --yes`;
      expect((await sentRequests(line, responses)).at(-1)).to.deep.equal([
        operation,
        [ids.map((id) => ['jobs', id])],
        'jobs',
      ]);
      const reply = await runLine(createCommandContext(new FakeCluster(responses)), line);
      expect(reply.result).to.deep.equal({ queue: 'jobs', id: 2, count: 2 });
      expect(summarizeReply(reply)).to.equal(`${verb} 2 jobs in the flow of job 2 of queue jobs`);
    });

  it('rejects --flow with an action other than `retry` or `cancel`', async () => {
    expect(await runForErrorCode(createCommandContext(new FakeCluster()), 'job jobs 2 promote --flow')).to.equal(
      'USAGE',
    );
  });

  it('returns a receipt from `consume` that `ack` accepts', async () => {
    const cluster = new FakeCluster({ 'queue.consume': [[3, encode('a'), 2, 1]], 'queue.ack': [[1, 2]] });
    const context = createCommandContext(cluster);
    const row = { id: 3, body: 'a', receipt: 's0.jobs.3.2', deliveries: 2, failures: 1 };
    expect(await runForResult(context, 'consume jobs --n 5 --wait 1s --visibility 2s')).to.deep.equal([row]);
    expect(await runForResult(context, `ack ${row.receipt}`)).to.deep.equal([{ receipt: row.receipt, late: true }]);
    expect(cluster.requests.map(({ name, argument }) => [name, argument])).to.deep.equal([
      ['queue.consume', [5, 1000, 2000, false]],
      ['queue.ack', [[[3, 2]], []]],
    ]);
  });

  it('reports progress for `consume` and `dequeue` only if they have to wait', async () => {
    const progressMessages: string[] = [];
    const context = (responses: Record<string, unknown>) => ({
      ...createCommandContext(new FakeCluster(responses)),
      onProgress: (text: string) => void progressMessages.push(text),
    });
    await runForResult(context({ 'queue.dequeue': [1, encode(5)] }), 'dequeue --wait 5s');
    await runForResult(context({ 'queue.consume': [[3, encode('a'), 2, 1]] }), 'consume jobs --wait 5s');
    expect(progressMessages).to.deep.equal([]);
    const never = () => new Promise(() => {});
    await new Promise<void>((resolve) => {
      const onProgress = (text: string) => resolve(void progressMessages.push(text));
      void runLine({ ...context({ 'queue.dequeue': never }), onProgress }, 'dequeue --wait 5s');
    });
    expect(progressMessages).to.deep.equal(['waiting for a message']);
  });

  it('removes messages, settings and deduplication IDs with `queue delete`', async () => {
    const custom = { concurrency: 3, max_deliver: 1, visibility_ms: 1, dedup_window_ms: 0, paused: true };
    const responses = {
      ...SETTINGS_RESPONSES,
      'queue.empty': [3, 0],
      'queue.configure': Object.entries({ ...custom, keep_ms: 1, rate: 1 }),
    };
    expect(
      (await sentRequests('queue jobs delete --yes', { ...responses, 'schedule.list': [] })).map(([name, argument]) => [
        name,
        argument,
      ]),
    ).to.deep.equal([
      ['schedule.list', ['', 1000]],
      ['queue.empty', [0]],
      configureRequest({ dedup_window_ms: 0, paused: false }),
      configureRequest({
        concurrency: 1_000_000,
        max_deliver: 5,
        visibility_ms: 30_000,
        dedup_window_ms: 300_000,
        paused: false,
        keep_ms: 0,
        rate: 0,
      }),
      // Finally, the command reads the queue's resulting counts and settings.
      ['queue.find', []],
      ['queue.settings', []],
      ['queue.throttling', ['']],
    ]);
  });

  it('produces a follow-up message atomically with `ack --produce`', async () => {
    const line = 'ack s0.jobs{a}.3.1 --produce done{a} {id: 7}'.replace('jobs{a}', 'jobs%7Ba%7D');
    expect(await sentRequests(line, { 'queue.ack': [[0, 1]] })).to.deep.equal([
      ['queue.ack', [[[3, 1]], [['done{a}', encode({ id: 7 }), 0, 4]]], 'jobs{a}'],
    ]);
    expect(await runForErrorCode(createCommandContext(new FakeCluster()), 'ack s0.a.1.1 --produce done')).to.equal(
      'USAGE',
    );
    expect(
      await runForErrorCode(createCommandContext(new FakeCluster()), 'ack s0.a.1.1 s0.b.1.1 --produce c 5'),
    ).to.equal('USAGE');
  });

  it('reports which receipts of an `ack` were stale and which were acknowledged', async () => {
    const cluster = new FakeCluster({
      'queue.ack': [
        [0, 1],
        [2, 4],
      ],
    });
    const { error } = await runLine(createCommandContext(cluster), 'ack s0.jobs.1.1 s0.jobs.2.3');
    expect(error).to.include({ code: 'STALE_RECEIPT', definite: false });
    expect(error?.message).to.equal(
      'stale receipt: message 2 in queue jobs was redelivered (current delivery: 4); these receipts were acknowledged: s0.jobs.1.1',
    );
  });

  it("reports a restored job's delivery count, and not its delivery number, for a stale receipt", async () => {
    const cluster = new FakeCluster({ 'queue.ack': [[2, 2 ** 30 + 4]] });
    const { error } = await runLine(createCommandContext(cluster), 'ack s0.jobs.2.3');
    expect(error?.message).to.contain('(current delivery: 4)');
    expect(error?.details).to.include({ present: 4 });
  });

  it('rejects a malformed receipt or a receipt from another cluster', async () => {
    for (const line of ['ack 17', 'nack jobs', 'extend s0.jobs.1'])
      expect(await runForErrorCode(createCommandContext(new FakeCluster()), line)).to.equal('USAGE');
    expect(await runForErrorCode(createCommandContext(new FakeCluster()), 'ack s7.jobs.1.1')).to.equal('INVALID');
  });

  it("returns the message's new state from `nack`, `extend` and `reject`", async () => {
    const cluster = new FakeCluster({
      'queue.nack': ['delayed', 900],
      'queue.extend': 120_000,
      'queue.reject': 'dead',
    });
    const context = createCommandContext(cluster);
    expect(await runForResult(context, 'nack s0.jobs.3.1')).to.deep.equal({ id: 3, state: 'delayed', until: 900 });
    expect(await runForResult(context, 'extend s0.jobs.3.1 2m')).to.deep.equal({
      id: 3,
      state: 'taken',
      until: 120_000,
    });
    expect(await runForResult(context, 'reject s0.jobs.3.1 "no file"')).to.deep.equal({
      id: 3,
      state: 'dead',
      until: null,
    });
    expect(cluster.requests.map(({ argument }) => argument)).to.deep.equal([
      [3, 1, null, false],
      [3, 1, 120_000],
      [3, 1, 'no file'],
    ]);
  });

  it('returns no retry time from `nack` if the message became a dead letter', async () => {
    const context = createCommandContext(new FakeCluster({ 'queue.nack': ['dead', 0] }));
    expect(await runForResult(context, 'nack s0.jobs.3.1')).to.deep.equal({ id: 3, state: 'dead', until: null });
  });

  it('repeats `redrive` and `purge` until no messages remain', async () => {
    const redrivePage = ({ argument }: RecordedRequest) => [
      10_000,
      (argument as unknown[])[1] ? null : [4, 10_000, 20_000],
    ];
    const cluster = new FakeCluster({ 'queue.redrive_page': redrivePage, 'queue.clear': [3, 0] });
    expect(await runForResult(createCommandContext(cluster), 'redrive jobs')).to.deep.equal({
      queue: 'jobs',
      count: 20_000,
    });
    expect(await runForErrorCode(createCommandContext(cluster), 'purge jobs')).to.equal('CONFIRM');
    expect(await runForResult(createCommandContext(cluster), 'purge jobs --yes')).to.deep.equal({
      queue: 'jobs',
      count: 3,
    });
    expect(await runForResult(createCommandContext(cluster), 'purge jobs dead --yes')).to.deep.equal({
      queue: 'jobs',
      count: 3,
    });
    const purged = cluster.requests.filter(({ name }) => name === 'queue.clear');
    expect(purged.map(({ argument }) => argument)).to.deep.equal([
      ['', 0],
      ['dead', 0],
    ]);
  });

  it('fetches several pages for `peek` until it has the requested number of messages', async () => {
    let id = 0;
    const nextPage = () => (++id > 3 ? jobPage([]) : jobPage([{ id }], [10 - id, id]));
    const cluster = new FakeCluster({
      'queue.jobs': nextPage,
      'queue.stacks': ['at a.js:7', ''],
    });
    const ids = async (line: string) =>
      ((await runForResult(createCommandContext(cluster), line)) as { id: number }[]).map((row) => row.id);
    expect(await ids('peek jobs')).to.deep.equal([1, 2, 3]);
    // One message more than the default of 20 shows whether the listing is truncated.
    const pages = cluster.requests.map(({ argument }) => fromPairs(argument as ArgumentOf<'queue.jobs'>));
    expect(pages.map(({ cursor = [], most }) => [cursor, most])).to.deep.equal([
      [[], 21],
      [[9, 1], 20],
      [[8, 2], 19],
      [[7, 3], 18],
    ]);
    id = 0;
    const deadLetters = (await runForResult(createCommandContext(cluster), 'dead jobs 2')) as {
      id: number;
      stack: string | null;
    }[];
    expect(deadLetters.map((deadLetter) => [deadLetter.id, deadLetter.stack])).to.deep.equal([
      [1, 'at a.js:7'],
      [2, null],
    ]);
  });

  it("queries every shard for `queues`, and shows each queue's counts", async () => {
    const cluster = new FakeCluster({ 'queue.list': [['jobs', 5, 8, 2, 0, 1200, 3, DEFAULT_SETTINGS, 7]] });
    const settings = { concurrency: null, maxDeliver: 5, visibility: 30_000, dedupWindow: 300_000, paused: false };
    const counts = { ready: 5, delayed: 1, blocked: 7, taken: 2, dead: 0, oldest: 1200, workers: 3 };
    const response = await runLine(createCommandContext(cluster), 'queues jo*');
    expect(response.result).to.deep.equal([
      { queue: 'jobs', ...counts, group: 's0', settings, rate: null, groupRate: null, pausedFor: null, bytes: null },
    ]);
    expect(renderText(response, 'queues')).to.match(/^queue +ready.*\njobs +5 +1 +7 +2 +0 +1s +3 +s0/);
    expect(cluster.requests[0]).to.deep.include({ name: 'queue.list', argument: ['jo*', '', 1000] });
    expect(cluster.requests[0]?.options?.group).to.equal('s0');
  });

  it('shows the stored bytes of each queue in the last column of `queues`', async () => {
    const rows = ['a', 'b'].map((name) => [name, 1, 0, 0, 0, 0, 0, DEFAULT_SETTINGS, 0]);
    const cluster = new FakeCluster({ 'queue.list': rows, 'queue.bytes': [12, 3400] });
    const text = renderText(await runLine(createCommandContext(cluster), 'queues'), 'queues');
    expect(text).to.match(/pausedFor +bytes\na .* 12\nb .* 3400$/);
    expect(cluster.requests[1]).to.deep.include({ name: 'queue.bytes', argument: [['a', 'b']] });
  });

  it('shows all counts and settings of one queue with `queue`', async () => {
    const cluster = new FakeCluster({
      'queue.find': [5, 8, 2, 0, 1200, 3, [3, 0, 30_000, 0, true], 3_600_000, 10, 7],
      'queue.throttling': [4000, 0],
      'queue.bytes': [4711],
      'queue.settings': Object.entries({
        concurrency: 3,
        max_deliver: 0,
        dedup_window_ms: 0,
        paused: true,
        keep_ms: 3_600_000,
        rate: 10,
      }),
    });
    const limits = { concurrency: 3, maxDeliver: null, visibility: 30_000, dedupWindow: 0, paused: true };
    const counts = { ready: 5, delayed: 1, blocked: 7, taken: 2, dead: 0, oldest: 1200, workers: 3 };
    const rates = { rate: 10, ratePeriod: 1000, groupRate: null, groupRatePeriod: 1000 };
    const retries = { backoff: 'exponential', backoffDelay: 1000, backoffMax: 300_000, jitter: 50 };
    const partitions = { partitionConcurrency: null, partitionRate: null, partitionRatePeriod: 1000 };
    const retention = { keepCompleted: null, keepCompletedFor: null, keepDead: 1_000_000, keepDeadFor: null };
    const events = { keep: 3_600_000, lifecycleEvents: false };
    const settings = {
      ...limits,
      ...retries,
      ...events,
      ...rates,
      ...partitions,
      ...retention,
      quarantine: true,
      reposition: false,
    };
    expect(await runForResult(createCommandContext(cluster), 'queue jobs')).to.deep.equal({
      queue: 'jobs',
      ...counts,
      completed: 0,
      bytes: 4711,
      group: 's0',
      settings: { ...settings, maxMessages: 1_000_000, maxBytes: 2 ** 30 },
      ...{ rate: '10/1s', groupRate: null, pausedFor: 4000, limitedFor: null },
    });
  });

  it('returns the next three run times from `schedule --every`, starting at the stored next run', async () => {
    const pulse = ['pulse', encode(1), 4, '', '', 3_600_000, false, 600_000];
    const cluster = new FakeCluster({ 'schedule.set': true, 'schedule.list': [pulse] });
    const { next } = (await runForResult(createCommandContext(cluster), 'schedule jobs pulse 1 --every 1h')) as {
      next: string[];
    };
    expect(next.map((run) => Math.round((Date.parse(run) - Date.now()) / 600_000))).to.deep.equal([1, 7, 13]);
  });

  it('removes the schedules first in `queue delete`, and reports their number', async () => {
    const rows = ['a', 'b'].map((name) => [
      name,
      encode(1),
      4,
      '',
      '',
      1000,
      false,
      5,
      '',
      'active',
      false,
      0,
      0,
      0,
      0,
    ]);
    const cluster = new FakeCluster({
      'schedule.list': ({ argument }: RecordedRequest) => ((argument as [string])[0] === '' ? rows : []),
      'queue.unschedule': true,
      'queue.empty': [0, 0],
      ...SETTINGS_RESPONSES,
    });
    expect(summarizeReply(await runLine(createCommandContext(cluster), 'queue jobs delete --yes'))).to.contain(
      'and 2 schedules',
    );
    const names = cluster.requests.map(({ name }) => name);
    expect(names.slice(2, 5)).to.deep.equal(['queue.unschedule', 'queue.unschedule', 'queue.empty']);
  });

  it('creates, lists and deletes schedules with `schedule`, `schedules` and `unschedule`', async () => {
    const state = ['', 'active', false, 0, 0, 0, 0];
    const nightly = ['nightly', encode({ clean: true }), 4, '0 3 * * *', '', 0, false, 7_200_000, ...state];
    const pulse = ['pulse', encode(1), 9, '', '', 60_000, true, null, ...state];
    const cluster = new FakeCluster({
      'schedule.set': true,
      'schedule.list': ({ argument }: RecordedRequest) => ((argument as [string])[0] === '' ? [nightly, pulse] : []),
      'queue.unschedule': ({ argument }: RecordedRequest) => (argument as [string])[0] === 'pulse',
    });
    const messageOf = async (line: string) => summarizeReply(await runLine(createCommandContext(cluster), line));
    expect(await messageOf('schedule jobs nightly {clean: true} --cron "0 3 * * *" --timezone Europe/Berlin')).to.match(
      /^scheduled nightly in queue jobs with cron 0 3 \* \* \*; next: ([\d-]{10}T03:00:00\+0[12]:00(, |$)){3}$/,
    );
    expect(await messageOf('schedule jobs pulse 1 --every 1m --missed skip --priority 9')).to.equal(
      'scheduled pulse in queue jobs every 1m 00s',
    );
    expect(cluster.requests.slice(0, 2).map(({ argument }) => (argument as unknown[])[0])).to.deep.equal([
      ['nightly', encode({ clean: true }), 4, '0 3 * * *', 'Europe/Berlin', 0, false],
      ['pulse', encode(1), 9, '', '', 60_000, true],
    ]);
    expect(await runForErrorCode(createCommandContext(cluster), 'schedule jobs never 1')).to.equal('INVALID');
    const text = renderText(await runLine(createCommandContext(cluster), 'schedules jobs'), 'schedules');
    expect(text).to.match(
      /\nnightly +2h +0 3 \* \* \* +UTC +- +once +4 +{"clean":true} +- +active +allow +- +- +-\npulse +- +- +- +60s +skip +9 +1/,
    );
    expect(await messageOf('unschedule jobs pulse')).to.equal('deleted schedule pulse from queue jobs');
    expect(await messageOf('unschedule jobs plus')).to.equal('queue jobs has no schedule plus');
  });

  it('pauses a queue, changes its settings and removes a single message with `queue`', async () => {
    const responses = { ...SETTINGS_RESPONSES, 'queue.discard': 'delayed' };
    const firstRequest = async (line: string) => (await sentRequests(line, responses))[0];
    expect(await firstRequest('queue jobs pause')).to.deep.equal([...configureRequest({ paused: true }), 'jobs']);
    expect(await firstRequest('queue jobs set concurrency=3 visibility=2m')).to.deep.equal([
      ...configureRequest({ concurrency: 3, visibility_ms: 120_000 }),
      'jobs',
    ]);
    expect(await firstRequest('queue jobs set concurrency=0 max-deliver=0'), 'no limits').to.deep.equal([
      ...configureRequest({ concurrency: 1_000_000, max_deliver: 0 }),
      'jobs',
    ]);
    expect(await firstRequest('queue jobs set keep=1h')).to.deep.equal([
      ...configureRequest({ keep_ms: 3_600_000 }),
      'jobs',
    ]);
    expect(await firstRequest('queue jobs remove 17 --yes')).to.deep.equal(['queue.discard', [17], 'jobs']);
    for (const line of [
      'queue jobs set',
      'queue jobs set speed=3',
      'queue jobs set paused=true',
      'queue jobs pause now',
      'queue jobs remove a --yes',
    ])
      expect(await runForErrorCode(createCommandContext(new FakeCluster(responses)), line), line).to.equal('USAGE');
  });

  it('suggests `produce` if `enqueue` is given a second value', async () => {
    const { error } = await runLine(createCommandContext(new ConcordError('UNREACHABLE')), 'enqueue(jobs, 5)');
    expect(error?.message).to.contain('produce jobs 5');
  });
});
