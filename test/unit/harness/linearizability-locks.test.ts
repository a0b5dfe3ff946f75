/** Tests the linearizability models of locks and semaphores that the simulator's lock seeds use. */
import { expect } from 'chai';
import { checkLinearizable } from '../../simulation/checkers/history/check.js';
import type { HistoryOperation } from '../../simulation/checkers/history/history.js';
import { multiModeLockModel } from '../../simulation/checkers/history/lock-modes.js';
import type { SequentialModel } from '../../simulation/checkers/history/model.js';
import {
  fencedMutexModel,
  ownerAwareMutexModel,
  reentrantFencedMutexModel,
  reentrantMutexModel,
} from '../../simulation/checkers/history/mutex.js';
import { createSemaphoreModel } from '../../simulation/checkers/history/semaphore.js';
import { holdHistory, permitsHistory } from '../../support/history/history-diagram.js';

/** Returns assertions that a history diagram is linearizable under `model` (`passes`), or is not (`fails`). */
function historyAssertions<S, I, O>(
  model: SequentialModel<S, I, O>,
  history: (diagram: string) => readonly HistoryOperation<I, O>[],
) {
  const verdict = (diagram: string) => checkLinearizable(model, history(diagram));
  return {
    passes: (diagram: string) => expect(verdict(diagram).explanation).to.equal(''),
    fails: (diagram: string) => expect(verdict(diagram).verdict, diagram).to.equal('violation'),
  };
}

const TWO_OWNERS_HISTORY = `
  a  [acquire a = 1]                   [release a = true]
  b                   [acquire b = 2]`;
const HOLDER_SESSION_END_HISTORY = `
  a  [acquire a = 1] [end a ?]
  b                            [acquire b = 2]`;

describe('linearizability model of an owner-aware mutex', () => {
  const { passes, fails } = historyAssertions(ownerAwareMutexModel, holdHistory);

  it('allows one owner at a time', () => {
    passes(`
      a  [acquire a = 1]  [release a = true]
      b                   [acquire b        = 2] [release b = true]`);
    fails(TWO_OWNERS_HISTORY);
    fails('a [acquire a = 1] [acquire a = 1]');
  });

  it('allows only the owner to release the lock', () => {
    fails(`
      a  [acquire a = 1]
      b                   [release b = true]`);
    passes(`
      a  [acquire a = 1]
      b                   [release b = false]`);
    fails('a [acquire a = 1] [release a = false]');
    fails('a [acquire a = 1] [release a = true] [release a = true]');
  });

  it("allows the lock to be lost once per session end, and not before the client's lease is in doubt", () => {
    passes(HOLDER_SESSION_END_HISTORY);
    fails(`
      a  [acquire a = 1]                    [end a ?]
      b                   [acquire b = 2]`);
    fails(`
      a  [acquire a = 1] [end a ?]                 [acquire a = 3]
      b                            [acquire b = 2]                  [acquire b = 4]`);
  });

  it('allows an acquire with an unknown outcome to have taken effect', () => {
    passes(`
      a  [acquire a ?]
      b                 [acquire b = 2] [release b = true]`);
    passes(`
      a  [acquire a ?]                   [release a = true]
      b                 [release b = false]`);
    fails(`
      a  [acquire a ?]                   [release a = true]
      b  [acquire b = 1]`);
  });

  it('does not let a rejected acquire take effect', () => {
    fails('a [acquire a !] [release a = true]');
  });
});

describe('linearizability model of a reentrant mutex', () => {
  const { passes, fails } = historyAssertions(reentrantMutexModel(2), holdHistory);

  it('allows the owner to reacquire the lock up to the limit', () => {
    passes('a [acquire a = 1] [acquire a = 1] [release a = true] [acquire a = 1]');
    fails('a [acquire a = 1] [acquire a = 1] [acquire a = 1]');
    fails(TWO_OWNERS_HISTORY);
  });

  it('keeps the lock held until every acquire has a matching release', () => {
    const partlyReleased = `
      a  [acquire a = 1] [acquire a = 1] [release a = true]
      b                                                      [acquire b = 2]`;
    fails(partlyReleased);
    passes(
      partlyReleased
        .replace('[release a = true]', '[release a = true] [release a = true]')
        .replace('\n      b  ', '\n      b                      '),
    );
    fails('a [acquire a = 1] [acquire a = 1] [release a = true] [release a = true] [release a = true]');
  });

  it('drops all nested holds when the session ends', () => {
    passes(`
      a  [acquire a = 1] [acquire a = 1] [end a ?]
      b                                            [acquire b = 2]`);
    fails(`
      a  [acquire a = 1] [acquire a = 1] [end a ?]                 [release a = true]
      b                                            [acquire b = 2]`);
  });
});

describe('linearizability model of a fenced mutex', () => {
  const { passes, fails } = historyAssertions(fencedMutexModel, holdHistory);

  it("requires each new owner's token to exceed all earlier tokens", () => {
    passes('a [acquire a = 3] [release a = true] [acquire b = 7]');
    fails('a [acquire a = 3] [release a = true] [acquire b = 3]');
    fails('a [acquire a = 3] [release a = true] [acquire b = 2]');
    passes(HOLDER_SESSION_END_HISTORY);
    fails(HOLDER_SESSION_END_HISTORY.replace('b = 2', 'b = 1'));
  });

  it('accounts for tokens issued to acquires with an unknown outcome', () => {
    passes(`
      a  [acquire a ?]                    [release a = true]
      b                                                       [acquire b = 2]`);
    fails(`
      a  [acquire a ?]                    [release a = true]
      b                                                       [acquire b = 1]`);
  });

  it('allows one owner at a time', () => {
    fails(TWO_OWNERS_HISTORY);
  });
});

describe('linearizability model of a reentrant fenced mutex', () => {
  const { passes, fails } = historyAssertions(reentrantFencedMutexModel(2), holdHistory);

  it('requires the same token for a reentrant acquire, and a higher token for a new hold', () => {
    passes('a [acquire a = 3] [acquire a = 3] [release a = true] [release a = true] [acquire b = 4]');
    fails('a [acquire a = 3] [acquire a = 4]');
    fails('a [acquire a = 3] [acquire a = 2]');
    fails('a [acquire a = 3] [release a = true] [acquire a = 3]');
    fails('a [acquire a = 3] [acquire a = 3] [release a = true] [acquire b = 4]');
  });

  it('infers the token of an acquire with an unknown outcome from a later reentrant acquire by the same owner', () => {
    passes('a [acquire a ?] [acquire a = 3] [release a = true] [release a = true]');
    fails('a [acquire a = 4] [release a = true] [acquire a ?] [acquire a = 4] [release a = true] [release a = true]');
  });
});

describe('linearizability model of a lock with modes', () => {
  const { passes, fails } = historyAssertions(multiModeLockModel, holdHistory);
  const overlappingHolds = (firstMode: string, secondMode: string, token: number) => `
      a  [acquire a ${firstMode} = 1]                              [release a = true]
      b                         [acquire b ${secondMode} = ${token}]`;

  it('allows a shared holder together with a shared or update holder, and no other pair of modes', () => {
    for (const [firstMode, secondMode] of ['ss', 'su', 'us'] as const)
      passes(overlappingHolds(firstMode ?? '', secondMode ?? '', 1));
    for (const [firstMode, secondMode] of ['uu', 'sx', 'ux', 'xs', 'xu', 'xx'] as const)
      for (const token of [1, 2]) fails(overlappingHolds(firstMode ?? '', secondMode ?? '', token));
  });

  it('requires the same token for all concurrent holders', () => {
    fails(overlappingHolds('s', 's', 2));
    fails(overlappingHolds('s', 'u', 2));
  });

  it('requires a higher fencing token when the lock enters or leaves exclusive mode', () => {
    passes(
      'a [acquire a x = 1] [release a = true] [acquire b s = 2] [convert b x = 3] [convert b s = 4] [convert b u = 4]',
    );
    fails('a [acquire a x = 1] [release a = true] [acquire b s = 1]');
    fails('a [acquire a s = 1] [convert a x = 1]');
    fails('a [acquire a x = 1] [convert a u = 1]');
    fails('a [acquire a s = 1] [convert a u = 2]');
  });

  it('allows a conversion only by a holder, and only if it is compatible with the other holders', () => {
    fails('a [convert a s = 1]');
    fails(`
      a  [acquire a s = 1]                   [convert a x = 2]
      b                    [acquire b s = 1]`);
    passes(`
      a  [acquire a s = 1]                   [convert a x                      = 2]
      b                    [acquire b s = 1]                [release b = true]`);
    passes('a [acquire a s = 1] [acquire a x = 2] [release a = true] [release a = true] [acquire b s = 3]');
  });

  it('allows a conversion with an unknown outcome to have taken effect', () => {
    passes(`
      a  [acquire a x = 1] [convert a s ?]
      b                                     [acquire b s = 2]`);
    fails(`
      a  [acquire a x = 1] [convert a s ?]
      b                                     [acquire b s = 1]`);
    fails(`
      a  [acquire a x = 1] [convert a s ?]
      b                                     [acquire b x = 5]`);
  });

  it('allows an unchanged token between shared holds, because an unseen client may have held the lock throughout', () => {
    passes('a [acquire a s = 1] [release a = true] [acquire b s = 1]');
    passes(HOLDER_SESSION_END_HISTORY);
    fails(TWO_OWNERS_HISTORY);
  });
});

describe('linearizability model of a semaphore', () => {
  const { passes, fails } = historyAssertions(createSemaphoreModel(2), permitsHistory);

  it('allows no more permits than the limit', () => {
    passes(`
      a  [acquire a 1 = true]                         [release a 1 = true]
      b                       [acquire b 1 = true]                         [acquire c 1 = true]`);
    fails(`
      a  [acquire a 1 = true]                         [release a 1 = true]
      b                       [acquire b 2 = true]`);
    fails('a [acquire a 1 = true] [acquire b 1 = true] [acquire c 1 = true]');
  });

  it('allows an owner to release only the permits that it holds', () => {
    passes('a [acquire a 2 = true] [release a 1 = true] [release a 1 = true] [release a 1 = false]');
    fails('a [acquire a 1 = true] [release a 2 = true]');
    fails('a [acquire a 1 = true] [release a 1 = false]');
    fails('a [acquire a 1 = true] [release b 1 = true]');
  });

  it('frees all permits of a session when the session ends', () => {
    passes(`
      a  [acquire a 2 = true] [end a ?]
      b                                 [acquire b 2 = true]`);
    fails(`
      a  [acquire a 2 = true]                        [end a ?]
      b                       [acquire b 1 = true]`);
  });

  it('allows an acquire with an unknown outcome to have taken effect or not', () => {
    passes(`
      a  [acquire a 2 ?]
      b                  [acquire b 1 = true]`);
    fails(`
      a  [acquire a 2 ?]                      [release a 2 = true]
      b                  [acquire b 1 = true] `);
  });
});
