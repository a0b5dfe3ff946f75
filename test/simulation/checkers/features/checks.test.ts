/** Tests that each feature check accepts a correct history and rejects a history that violates its guarantee. */
import { expect } from 'chai';
import type { JobEvent } from '../../../../protocol/client/types.js';
import { encode } from '../../../../protocol/encoding/codec.js';
import type { Permission } from '../../../../protocol/schema/primitives/permissions.js';
import { ACK_STATUS } from '../../../../protocol/schema/services/queues/queue-model.js';
import { checkAccessAttempt } from './access-check.js';
import { checkRestoredPrefix } from './backup-check.js';
import { checkEnqueues, type EnqueueCall } from './batch-check.js';
import type { CompletedCommand, LogPoint } from './command-replay.js';
import { ExpectedJobEvents } from './event-check.js';
import { checkMessageGroups } from './group-check.js';
import { checkRateLimit } from './rate-check.js';
import { ScheduleChecker, type ScheduleTiming } from './schedule-check.js';

/** Creates a log point whose index and timestamps all equal `ms`. */
const logPoint = (ms: number): LogPoint => ({ index: ms, time: ms, wallTime: ms, createdAt: ms });
const completedCommand = (ms: number, operation: CompletedCommand['operation'], argument: unknown, result: unknown) =>
  ({ operation, name: 'q', argument, result, at: logPoint(ms) }) as CompletedCommand;
const consumeCommand = (ms: number, ...ids: number[]) =>
  completedCommand(
    ms,
    'queue.consume',
    [],
    ids.map((id) => [id, encode(0), 1, 0]),
  );
const finishCommand = (ms: number, id: number, ackStatus: number = ACK_STATUS.done) =>
  completedCommand(ms, 'queue.finish', [id, 1, encode(`result ${id}`)], [ackStatus, 1]);

describe('rate limit checker', () => {
  const limit = completedCommand(1, 'queue.rate', [10], 10);

  it('accepts an initial burst of a tenth of the per-second rate plus one delivery, followed by evenly spaced deliveries', () => {
    expect(
      checkRateLimit([limit, consumeCommand(1000, 1, 2), consumeCommand(1100, 3), consumeCommand(1200, 4)]),
    ).to.equal(3);
  });

  it('rejects a burst that is too large and a pace that is too fast', () => {
    expect(() => checkRateLimit([limit, consumeCommand(1000, 1, 2, 3)])).to.throw('job 3 of q exceeds 10 per second');
    expect(() => checkRateLimit([limit, consumeCommand(1000, 1, 2), consumeCommand(1099, 3)])).to.throw(
      'job 3 of q exceeds',
    );
  });

  it('rejects one delivery too many in a second, even at an even pace or after the rate was lowered', () => {
    const paced = Array.from({ length: 10 }, (_, i) => consumeCommand(1000 + 100 * i, i + 2));
    expect(() => checkRateLimit([limit, consumeCommand(1000, 1), ...paced])).to.throw(
      'job 11 of q exceeds 10 per second',
    );
    const lowered = [
      limit,
      consumeCommand(1000, 1, 2),
      completedCommand(1001, 'queue.rate', [2], 2),
      consumeCommand(1900, 3),
    ];
    expect(() => checkRateLimit(lowered)).to.throw('job 3 of q exceeds 2 per second');
  });
});

describe('message group checker', () => {
  const produced = [1, 2].map((id) => completedCommand(id, 'queue.line', ['g', []], [[id, false]]));

  it('accepts a redelivery, and delivery of the next job after a completion', () => {
    expect(
      checkMessageGroups([
        ...produced,
        consumeCommand(3, 1),
        consumeCommand(4, 1),
        finishCommand(5, 1),
        consumeCommand(6, 2),
      ]),
    ).to.equal(2);
  });

  it('rejects two in-flight jobs of one message group, out-of-order delivery, and delivery of the next job after a stale ack', () => {
    for (const rest of [
      [consumeCommand(3, 1, 2)],
      [consumeCommand(3, 2)],
      [consumeCommand(3, 1), finishCommand(4, 1, ACK_STATUS.stale), consumeCommand(5, 2)],
    ])
      expect(() => checkMessageGroups([...produced, ...rest])).to.throw('job 2 of q is delivered, but 1 is next');
  });
});

describe('job event and result checker', () => {
  const createExpectedEvents = () =>
    new ExpectedJobEvents('q', [
      consumeCommand(5, 1, 2, 3),
      finishCommand(10, 1),
      finishCommand(20, 2),
      finishCommand(30, 3),
    ]);
  const completed = (id: number, value = `result ${id}`) => ({ kind: 'completed', id, ago_ms: 0, value }) as const;
  const receive =
    (commitIndexAtStart: number, ...events: JobEvent[]) =>
    () =>
      createExpectedEvents().checkSubscription({ client: 'a', commitIndexAtStart, events });

  it('accepts a listener that subscribes late or is notified of missed events', () => {
    expect(receive(10, completed(2), completed(3))).not.to.throw();
    expect(receive(0, completed(1), { kind: 'missed', count: 1 }, completed(3))).not.to.throw();
  });

  it('rejects a duplicate event, an event that is not in the log, and a missed-event count that is too low', () => {
    expect(receive(0, completed(1), completed(1))).to.throw('twice or out of order');
    expect(receive(0, completed(1, 'other'))).to.throw('not in the log');
    expect(receive(0, completed(1), completed(3))).to.throw('skipped 1 events');
    expect(receive(0, { kind: 'missed', count: 1 }, completed(3))).to.throw('skipped 2 events');
  });

  it('accepts a missing job result only after its retention period', () => {
    const lookup = { id: 1, commitIndexAtStart: 10, report: undefined };
    createExpectedEvents().checkLookup({ ...lookup, wallTime: 4010 }, 5000);
    expect(() => createExpectedEvents().checkLookup({ ...lookup, wallTime: 4009 }, 5000)).to.throw(
      'expected "1 completed result 1"',
    );
  });

  it("rejects a result that belongs to another job or differs from the handler's return value", () => {
    expect(() =>
      createExpectedEvents().checkLookup({ id: 1, commitIndexAtStart: 0, wallTime: 0, report: completed(2) }, 0),
    ).to.throw('not in the log');
    expect(() => createExpectedEvents().checkHandler(1, 1, 'other')).to.throw('returned "other"');
  });
});

describe('schedule checker', () => {
  const replay =
    (timing: Partial<ScheduleTiming>, ...entries: (readonly [runs: number, wallTime: number, createdAt?: number])[]) =>
    () => {
      const check = new ScheduleChecker('q', 1000);
      check.setTiming({ isCron: false, period_ms: 10_000, skipsMissed: false, ...timing }, logPoint(2000));
      for (const [runs, wallTime, createdAt = wallTime] of entries)
        check.checkEntry(runs, { ...logPoint(wallTime), createdAt });
    };

  it('accepts a single run in place of several missed runs, or none if the schedule skips missed runs', () => {
    expect(replay({}, [0, 11_999], [1, 12_000], [1, 95_000], [0, 101_999], [1, 102_000])).not.to.throw();
    expect(replay({ skipsMissed: true }, [0, 95_000], [1, 102_000])).not.to.throw();
    expect(replay({ isCron: true }, [1, 9500], [1, 95_000], [1, 100_000])).not.to.throw();
  });

  it('rejects a run that is lost or repeated', () => {
    expect(replay({}, [0, 12_000])).to.throw('produced 0 jobs, expected 1');
    expect(replay({}, [1, 12_000], [1, 12_001])).to.throw('produced 1 jobs, expected 0');
    expect(replay({ isCron: true }, [1, 9500], [1, 10_001])).to.throw('early, or twice');
  });

  it('rejects a run that is more than a second early in true wall-clock time', () => {
    expect(replay({}, [1, 12_000, 10_999])).to.throw('1001 ms early');
    expect(replay({ isCron: true }, [1, 8999])).to.throw('1001 ms early');
  });
});

describe('batched enqueue checker', () => {
  const calls = (...outcomes: EnqueueCall['outcome'][]) =>
    outcomes.map((outcome, body) => ({ client: 'a', body, outcome }));
  /** Lists the stored messages, assigning the IDs 1, 2 and so on to `bodies`. */
  const stored = (...bodies: number[]) => bodies.map((body, i) => [body, i + 1] as const);

  it('accepts rejected calls and calls with an unknown outcome among correctly ordered calls', () => {
    checkEnqueues(calls(1, 'rejected', 'unknown', 3), stored(0, 2, 3));
  });

  it('rejects a reordering, a duplicate, a loss, and a rejected call that took effect', () => {
    expect(() => checkEnqueues(calls(2, 1), stored(1, 0))).to.throw('overtook');
    expect(() => checkEnqueues(calls(1), stored(0, 0))).to.throw('twice');
    expect(() => checkEnqueues(calls(1), stored())).to.throw('returned 1');
    expect(() => checkEnqueues(calls('rejected'), stored(0))).to.throw('returned rejected');
  });
});

describe('permission checker', () => {
  const required: Permission = { level: 'write', kind: 'queue', names: 'q' };
  const grants = [
    { index: 1, rights: [required] },
    { index: 10, rights: [{ ...required, level: 'read' as const }] },
    { index: 20, rights: null },
  ];
  const check = (code: string, appliedIndexAtStart: number, commitIndexAtEnd: number) => () =>
    checkAccessAttempt(grants, {
      description: 'a write',
      required,
      code,
      appliedIndexAtStart,
      appliedIndexAtConnect: appliedIndexAtStart,
      commitIndexAtEnd,
    });

  it('accepts either outcome while a revocation is in flight', () => {
    expect([check('ok', 9, 10)(), check('FORBIDDEN', 9, 10)()]).to.deep.equal([false, false]);
  });

  it('rejects a success after a revocation or user removal, and a FORBIDDEN before the revocation', () => {
    expect(check('ok', 10, 11)).to.throw('expected FORBIDDEN');
    expect(check('ok', 20, 21)).to.throw('expected LOGIN_FAILED');
    expect(check('FORBIDDEN', 1, 9)).to.throw('expected ok');
  });
});

describe('restored backup checker', () => {
  const restore =
    (...restored: number[]) =>
    () =>
      checkRestoredPrefix('s0', [7, 5, 9, 6], new Set([5]), restored);

  it('accepts any prefix of the log that contains the acknowledged writes', () => {
    expect(restore(5, 7)).not.to.throw();
    expect(restore(5, 6, 7, 9)).not.to.throw();
  });

  it('rejects a lost write, a gap and a duplicate', () => {
    expect(restore(7)).to.throw('write 5 to s0 was acknowledged');
    expect(restore(7, 5, 6)).to.throw('not a prefix');
    expect(restore(7, 5, 5)).to.throw('not a prefix');
  });
});
