/** The differential test of transactions that wait for keys. */
import { expect } from 'chai';
import { runRandomRounds, TransactionRun } from '../transaction-run.js';

describe('a replica that is rebuilt while transactions and counters wait for keys', () => {
  it('matches a replica that only replays the log', () => {
    const observed = new Set<string>();
    for (let seed = 0; seed < 4; seed++) runRandomRounds(seed, observed);
    const waitingOperations = ['transaction.commit', 'line.increment', 'line.expire', 'line.ttl'];
    const expected = [
      ...waitingOperations.flatMap((operation) => [`${operation} result`, `${operation} pending`]),
      ...['WAIT_LIMIT', 'KEY_LIMIT', 'QUEUE_FULL'].map((code) => `transaction.commit ${code}`),
      ...['result', 'CONFLICT', 'VOID', 'FENCED', 'session ended'].map((outcome) => `after waiting: ${outcome}`),
      ...['all parts', 'waiting for several keys'],
    ];
    expect(expected.filter((name) => !observed.has(name))).to.deep.equal([]);
  });

  it('runs the transactions that the budget of an earlier entry has deferred', () => {
    const observed = new Set<string>();
    const run = new TransactionRun(0, observed, false);
    run.runDeferredChain();
    run.finish();
    expect([...observed]).to.include.members(['deferred', 'after waiting: result']);
  });
});
