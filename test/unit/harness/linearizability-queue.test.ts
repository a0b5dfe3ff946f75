/** Tests which queue histories the linearizability checker accepts, and how it explains violations. */
import { expect } from 'chai';
import { checkLinearizable } from '../../simulation/checkers/history/check.js';
import { HistoryRecorder } from '../../simulation/checkers/history/history.js';
import { atMostOnceQueueModel } from '../../simulation/checkers/history/queue.js';
import type { QueueInput, QueueOutput } from '../../simulation/checkers/history/queue-facts.js';
import { queueHistory } from '../../support/history/history-diagram.js';

describe('linearizability model of a queue', () => {
  function check(diagram: string) {
    return checkLinearizable(atMostOnceQueueModel, queueHistory(diagram));
  }

  /** Asserts that the history diagram is linearizable. */
  function passes(diagram: string): void {
    expect(check(diagram)).to.include({ verdict: 'ok', explanation: '' });
  }

  /** Asserts that the history diagram is not linearizable, and returns the explanation. */
  function fails(diagram: string): string {
    const { verdict, explanation } = check(diagram);
    expect(verdict).to.equal('violation');
    return explanation;
  }

  it('accepts an empty history', () => {
    expect(checkLinearizable(atMostOnceQueueModel, [])).to.include({ verdict: 'ok', steps: 0 });
  });

  it('accepts a correct sequential history', () => {
    passes(`
      w  [enqueue a = 1] [enqueue b = 2]
      r                                  [size = 2] [dequeue = 1 a] [dequeue = 2 b] [dequeue = empty]`);
  });

  it('allows overlapping operations to take effect in any order', () => {
    passes(`
      w0  [enqueue a = 2]
      w1  [enqueue b    =     1]
      r0    [dequeue    =   2 a]
      r1      [dequeue = 1 b]`);
  });

  it('accepts a dequeue of a message whose enqueue has started but not returned', () => {
    passes(`
      w   [enqueue a           = 1]
      r       [dequeue = 1 a]
      r                    [dequeue = empty]`);
  });

  it('rejects a dequeue of a message whose enqueue has not started', () => {
    fails(`
      w                      [enqueue a = 1]
      r   [dequeue = 1 a]`);
  });

  it('requires IDs to follow the order of non-overlapping enqueues', () => {
    fails(`
      w  [enqueue a = 2] [enqueue b = 1]`);
  });

  it('rejects a gap in message IDs', () => {
    fails(`
      w  [enqueue a = 1] [enqueue b = 3]`);
  });

  it('requires messages to be dequeued in ID order', () => {
    fails(`
      w  [enqueue a = 1] [enqueue b = 2]
      r                                  [dequeue = 2 b] [dequeue = 1 a]`);
  });

  it('rejects a message that is delivered twice', () => {
    const explanationText = fails(`
      w   [enqueue a = 1]
      r0       [dequeue = 1 a]
      r1         [dequeue = 1 a]`);
    expect(explanationText).to.include('r1 dequeued 1 a').and.include('but r0 also dequeued it');
  });

  it('rejects a delivery of a message that was never enqueued', () => {
    expect(fails('r [dequeue = 1 a]')).to.include('but the message was never enqueued');
  });

  it('rejects a delivery of a message whose enqueue was rejected', () => {
    const explanationText = fails(`
      w   [enqueue a !]
      r                 [dequeue = 1 a]`);
    expect(explanationText).to.include('but its enqueue was rejected');
  });

  it('requires that a rejected enqueue consumes no ID', () => {
    passes(`
      w   [enqueue a !] [enqueue b = 1]`);
    fails(`
      w   [enqueue a !] [enqueue b = 2]`);
  });

  it('requires each message ID to belong to exactly one body', () => {
    expect(
      fails(`
      w   [enqueue a = 1] [enqueue b = 2]
      r                                   [dequeue = 1 b]`),
    ).to.include('two');
    expect(
      fails(`
      w0  [enqueue a = 1]
      w1  [enqueue b = 1]`),
    ).to.include('id 1 was assigned twice');
  });

  it('rejects an empty response while the queue definitely contains a message', () => {
    const explanationText = fails(`
      w  [enqueue a = 1]                     [enqueue b = 2]
      r                  [dequeue = empty]                    [dequeue = 1 a]`);
    expect(explanationText.split('\n')).to.deep.equal([
      'queue "it" is not linearizable:',
      '  r observed an empty queue at 41 ms, but the queue held at least 1',
    ]);
  });

  it('explains a violation with the longest valid prefix if counting messages does not reveal it', () => {
    const explanationText = fails(`
      w   [enqueue a = 1]                     [enqueue b = 2]
      r0  [dequeue ?]
      r1                  [dequeue = empty]                    [dequeue = 1 a]`);
    expect(explanationText.split('\n')).to.deep.equal([
      'queue "it" is not linearizable:',
      '  1 of 4 completed operations were linearized:',
      '    [10 .. 24 ms] w: enqueue a -> 1',
      '  then the queue has size 1, its first message is 1 (a), and the next id is 2; none of these operations can be linearized next:',
      '    [26 .. 42 ms] r1: dequeue -> empty',
      '    [10 .. ? ms] r0: dequeue -> ?',
    ]);
  });

  it('accepts an empty response to a blocking dequeue only if the queue was empty at some instant of the call', () => {
    passes(`
      w            [enqueue a = 1]                     [enqueue b = 2]
      r0  [dequeue                     = empty]
      r1                            [dequeue = 1 a]                    [dequeue = 2 b]`);
    fails(`
      w   [enqueue a = 1] [enqueue b = 2]
      r0                                  [dequeue         = empty]
      r1                                      [dequeue = 1 a]        [dequeue = 2 b]`);
  });

  it('requires a reported size to match the queue at some instant of the size call', () => {
    passes(`
      w   [enqueue a = 1] [enqueue b = 2]
      r                       [size = 1] [size = 2]`);
    fails(`
      w   [enqueue a = 1] [enqueue b = 2]
      r                                   [size = 1]`);
    fails(`
      w   [enqueue a = 1] [enqueue b = 2]
      r           [size = 2] [size = 1]`);
  });

  describe('with operations whose outcome is unknown', () => {
    it('allows the operations to take effect late', () => {
      passes(`
        w0  [enqueue a ?]
        w1                  [enqueue b = 1]
        r                                    [dequeue = 1 b] [dequeue = empty]  [dequeue = 2 a]`);
    });

    it('allows the operations to have no effect', () => {
      passes(`
        w   [enqueue a ?] [enqueue b = 1]
        r   [dequeue ?]                    [dequeue = 1 b] [dequeue = empty]`);
    });

    it('does not let an operation take effect before its call', () => {
      fails(`
        w   [enqueue a = 2]   [enqueue b ?]`);
    });

    it('lets an operation take effect at most once', () => {
      fails(`
        w0  [enqueue a ?]
        w1                [enqueue b = 3]`);
    });

    it('allows an unfinished dequeue to have removed a message', () => {
      passes(`
        w   [enqueue a = 1]   [enqueue b = 2]
        r0               [dequeue ?]
        r1                                    [dequeue = 2 b] [dequeue = empty]`);
    });

    it('rejects a missing message if there is no unfinished dequeue', () => {
      const explanationText = fails(`
        w   [enqueue a = 1] [enqueue b = 2]
        r0                  [dequeue !]
        r1                                    [dequeue = 2 b]`);
      expect(explanationText).to.include('r1 dequeued 2 b').and.include('held at least 1 ahead of it');
    });

    it('rejects more missing messages than there are unfinished dequeues', () => {
      fails(`
        w   [enqueue a = 1] [enqueue b = 2] [enqueue c = 3]
        r0  [dequeue ?]
        r1                                                   [dequeue = 3 c]`);
    });

    it('does not let an unfinished dequeue explain a message that was missing before its call', () => {
      fails(`
        w   [enqueue a = 1]
        r0                                                  [dequeue ?]
        r1                   [dequeue = empty]`);
    });

    it('allows an unfinished dequeue to have removed the message of an unfinished enqueue', () => {
      passes(`
        w0  [enqueue a ?]
        w1               [enqueue b = 2]
        r0                   [dequeue ?]
        r1                               [dequeue = 2 b] [dequeue = empty]`);
      fails(`
        w0  [enqueue a ?]
        w1               [enqueue b = 2]
        r1                               [dequeue = 2 b] [dequeue = empty]`);
    });

    it('allows the size to include the messages of unfinished enqueues', () => {
      passes('w [enqueue a ?] [enqueue b ?] [enqueue c = 2] [size = 3] [size = 3]');
      fails('w [enqueue a ?] [enqueue b ?] [enqueue c = 2] [size = 4]');
      fails('w [enqueue a ?] [enqueue c = 2] [size = 1]');
    });
  });

  it('throws if two calls enqueue the same body', () => {
    expect(() => check('w [enqueue a = 1] [enqueue a = 2]')).to.throw(RangeError, 'bodies must be unique');
  });
});

describe('history recorder', () => {
  it('preserves the order of events within one millisecond', () => {
    const recorder = new HistoryRecorder<QueueInput, QueueOutput>();
    const a = recorder.call('w', 'q', { op: 'enqueue', body: 'a' }, 5);
    recorder.ok(a, 2, 5);
    const b = recorder.call('w', 'q', { op: 'enqueue', body: 'b' }, 5);
    recorder.ok(b, 1, 5);
    expect(checkLinearizable(atMostOnceQueueModel, recorder.history()).verdict).to.equal('violation');
  });

  it('records an operation that never completed as unknown', () => {
    const recorder = new HistoryRecorder<QueueInput, QueueOutput>();
    recorder.call('w', 'q', { op: 'size' }, 1);
    expect(recorder.history()).to.deep.equal([
      {
        ...{ client: 'w', object: 'q', input: { op: 'size' }, call: 1, called: 1 },
        ...{ ending: 'unknown', return: Number.POSITIVE_INFINITY, returned: Number.POSITIVE_INFINITY },
      },
    ]);
  });

  it('throws if an operation completes twice or time goes backwards', () => {
    const recorder = new HistoryRecorder<QueueInput, QueueOutput>();
    const a = recorder.call('w', 'q', { op: 'size' }, 3);
    expect(() => recorder.ok(a, 0, 2)).to.throw(RangeError, 'time went backwards');
    recorder.unknown(a);
    expect(() => recorder.rejected(a, 4)).to.throw(RangeError, 'not open');
    expect(() => recorder.call('w', 'q', { op: 'size' }, Number.NaN)).to.throw(RangeError);
  });
});
