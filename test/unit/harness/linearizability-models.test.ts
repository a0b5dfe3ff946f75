/**
 * Tests the linearizability models of registers, locks and sets, histories of several objects, and the checker's step
 * limit.
 */
import { expect } from 'chai';
import { checkLinearizable } from '../../simulation/checkers/history/check.js';
import { type HistoryOperation, HistoryRecorder } from '../../simulation/checkers/history/history.js';
import { createLockModel } from '../../simulation/checkers/history/lock.js';
import type { SequentialModel } from '../../simulation/checkers/history/model.js';
import { registerModel } from '../../simulation/checkers/history/register.js';
import { createSetModel } from '../../simulation/checkers/history/set.js';
import {
  type VersionedKeyInput,
  type VersionedValue,
  versionedKeyModel,
} from '../../simulation/checkers/history/versioned-key.js';
import { lockHistory, registerHistory, setHistory } from '../../support/history/history-diagram.js';

function verdictOf<S, I, O>(model: SequentialModel<S, I, O>, history: readonly HistoryOperation<I, O>[]): string {
  return checkLinearizable(model, history).verdict;
}

describe('linearizability model of a register', () => {
  const passes = (diagram: string) => expect(verdictOf(registerModel, registerHistory(diagram))).to.equal('ok');
  const fails = (diagram: string) => expect(verdictOf(registerModel, registerHistory(diagram))).to.equal('violation');

  it('accepts a read of the last written value', () => {
    passes(`
      a  [read = nothing] [write x =]
      b                               [read = x]`);
  });

  it('rejects a stale read', () => {
    fails(`
      a  [write x =] [write y =]
      b                          [read = x]`);
    fails(`
      a  [write x         =]
      b    [read = x]
      c               [read = nothing]`);
  });

  it('accepts the old or the new value for a read that overlaps a write', () => {
    passes(`
      a   [write x            =]
      b     [read = nothing]
      c                    [read = x]`);
  });

  it('requires compare-and-swap to succeed exactly if the expected value matches', () => {
    passes('a [cas nothing x = true] [cas y z = false] [cas x y = true] [read = y]');
    fails('a [cas nothing x = true] [cas nothing z = true]');
    fails('a [cas nothing x = false]');
    fails('a [write x =] [cas x y = false]');
  });

  it('requires the register to be empty after a delete', () => {
    passes('a [write x =] [write nothing =] [read = nothing] [cas nothing y = true]');
    fails(`
      a  [write x =] [write nothing =]
      b                                [read = x]`);
  });

  it('rejects a lost update', () => {
    fails(`
      a  [write x =] [cas x y = true]
      b              [cas x z = true]`);
  });

  it('allows a write with an unknown outcome to take effect late, never or unobserved', () => {
    passes(`
      a  [write x ?]
      b              [read = nothing]  [read = x]`);
    passes(`
      a  [write x ?]
      b              [read = nothing]  [read = nothing]`);
    passes(`
      a  [write x =] [write y ?]
      b                          [cas x z = false]`);
  });

  it('allows a write with an unknown outcome to take effect only once', () => {
    fails(`
      a  [write x ?]
      b              [read = x] [write y =] [read = x]`);
  });

  it('treats a write with an unknown outcome as applied once a read has observed it', () => {
    fails(`
      a  [write x ?]
      b              [read = x] [read = nothing]`);
    fails(`
      a              [write y =]
      b  [cas nothing x ?]        [read = x] [read = y]`);
  });

  it('rejects a read that observes a rejected write', () => {
    fails('a [write x !] [read = x]');
  });
});

describe('linearizability model of a lock', () => {
  const passes = (diagram: string, may_expire = false) =>
    expect(verdictOf(createLockModel({ may_expire }), lockHistory(diagram))).to.equal('ok');
  const fails = (diagram: string, may_expire = false) =>
    expect(verdictOf(createLockModel({ may_expire }), lockHistory(diagram))).to.equal('violation');

  it('accepts a grant to the next client after a release', () => {
    passes(`
      a  [acquire = 1]  [check 1 = true] [release 1 = true]
      b                 [acquire               =              4] [check 4 = true]`);
  });

  it('rejects two holders at the same time, unless the first hold has expired', () => {
    const twoHolders = `
      a  [acquire = 1]                    [release 1 = true]
      b                 [acquire = 2]`;
    fails(twoHolders);
    fails(twoHolders, true);
    const expired = `
      a  [acquire = 1]                    [release 1 = false]
      b                 [acquire = 2]`;
    fails(expired);
    passes(expired, true);
  });

  it('requires strictly increasing tokens', () => {
    fails('a [acquire = 2] [release 2 = true] [acquire = 1]');
    fails('a [acquire = 2] [release 2 = true] [acquire = 2]');
  });

  it('accepts a "held" response only while another client holds the lock', () => {
    passes(`
      a  [acquire = 1]
      b                [acquire = held]`);
    fails(`
      a  [acquire = 1] [release 1 = true]
      b                                   [acquire = held]`);
  });

  it('requires a fencing token check to fail if, and only if, a higher token was checked before', () => {
    passes(
      `
      a  [acquire = 1]               [check 1 = true]                  [check 1 = false]
      b                [acquire = 2]                  [check 2 = true]`,
      true,
    );
    fails(
      `
      a  [acquire = 1]                                [check 1 = true]
      b                [acquire = 2] [check 2 = true]`,
      true,
    );
    fails(
      `
      a  [acquire = 1]               [check 1 = false]
      b                [acquire = 2]`,
      true,
    );
  });

  it('allows an acquire with an unknown outcome to have taken effect', () => {
    passes(`
      a  [acquire ?]
      b              [acquire = held]`);
    passes(`
      a  [acquire ?]
      b              [acquire = 1] [acquire = held]`);
    fails(`
      a  [acquire ?]
      b              [acquire = held] [acquire = 5]`);
    passes(
      `
      a  [acquire ?]
      b              [acquire = held] [acquire = 2]`,
      true,
    );
    fails(
      `
      a  [acquire ?]
      b              [acquire = held] [acquire = 1]`,
      true,
    );
  });

  it('allows a release or token check with an unknown outcome to have taken effect', () => {
    passes(`
      a  [acquire = 1] [check 1 ?] [release 1 ?]
      b                                            [acquire = 2]`);
    passes('a [acquire = 1] [release 1 = true] [acquire = 2] [check 2 ?] [check 1 = false]');
    fails('a [acquire = 1] [release 1 = true] [acquire = 2] [check 2 !] [check 1 = false]');
  });
});

describe('linearizability model of a set', () => {
  const passes = (diagram: string) => expect(verdictOf(createSetModel(), setHistory(diagram))).to.equal('ok');
  const fails = (diagram: string) => expect(verdictOf(createSetModel(), setHistory(diagram))).to.equal('violation');

  it('requires the set to contain exactly the elements that were added and not removed', () => {
    passes('a [add x = true] [add x = false] [contains x = true] [remove x = true] [remove x = false] [members =]');
    fails('a [add x = true] [contains x = false]');
    fails('a [add x = true] [remove x = true] [contains x = true]');
    fails('a [add x = true] [add x = true]');
    fails('a [remove x = true]');
  });

  it('requires a member listing to be atomic and free of duplicates', () => {
    passes(`
      a  [add x = true] [add y = true]
      b    [members                = x] [members = y x]`);
    fails(`
      a  [add x = true] [add y = true]
      b                 [members  = y]`);
    fails('a [add x = true] [members = x x]');
    fails('a [members = x]');
  });

  it('allows an add with an unknown outcome to take effect late', () => {
    passes(`
      a  [add x ?]
      b            [contains x = false] [add x = false] [remove x = true] [members =]`);
    fails(`
      a  [add x ?]
      b            [contains x = true] [remove x = true] [contains x = true]`);
    fails('a [add x !] [contains x = true]');
  });
});

describe('linearizability model of key versions', () => {
  /** Checks a history of sequential reads that returned `results`, and returns the verdict with its reason. */
  const checkReads = (...results: readonly VersionedValue[]) => {
    const recorder = new HistoryRecorder<VersionedKeyInput, VersionedValue>();
    for (const [i, version] of results.entries()) recorder.ok(recorder.call('a', 'key', { op: 'read' }, i), version, i);
    const { verdict, steps, explanation } = checkLinearizable(versionedKeyModel, recorder.history());
    return { verdict, steps, reason: explanation.split('\n')[1]?.trim() };
  };

  it('detects a decreasing version, or two values for one version, without a search', () => {
    expect(checkReads({ value: 'new', version: 8 }, { value: 'old', version: 7 })).to.deep.equal({
      verdict: 'violation',
      steps: 0,
      reason: '[1 .. 1 ms] a: read -> old (7), called after [0 .. 0 ms] a: read -> new (8)',
    });
    expect(checkReads({ value: 'one', version: 7 }, { value: 'another', version: 7 })).to.deep.equal({
      verdict: 'violation',
      steps: 0,
      reason: '[1 .. 1 ms] a: read -> another (7), and [0 .. 0 ms] a: read -> one (7)',
    });
  });
});

describe('linearizability checker', () => {
  it('checks each object separately, and names the object with the violation', () => {
    const history = registerHistory(`
      a@one    [write x =]              [read = x]
      a@two                [write y =]              [read = nothing]
      a@three                                                          [read = nothing]`);
    const { verdict, object, explanation } = checkLinearizable(registerModel, history);
    expect({ verdict, object }).to.deep.equal({ verdict: 'violation', object: 'two' });
    expect(explanation).to.include('register "two" is not linearizable').and.include('a: read -> null');
  });

  it('returns "undecided" at the step limit', () => {
    const history = registerHistory('a [write x =] [write y =] [read = x]');
    const result = checkLinearizable(registerModel, history, { steps_max: 2 });
    expect(result.verdict).to.equal('undecided');
    expect(result.explanation).to.include('not decided within 2 steps');
    expect(result.longest).to.have.length(2);
  });

  it('reports a violation in one object even if another object is undecided', () => {
    const history = registerHistory(`
      a@one  [write x =] [write y =] [read = x]
      a@two  [read = z]`);
    expect(checkLinearizable(registerModel, history, { steps_max: 2 })).to.include({
      verdict: 'violation',
      object: 'two',
    });
  });
});
