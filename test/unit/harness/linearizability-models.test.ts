/** Tests the linearizability models of registers and keys, histories of several objects, and the step limit. */
import { expect } from 'chai';
import { checkLinearizable } from '../../simulation/checkers/history/check.js';
import { type HistoryOperation, HistoryRecorder } from '../../simulation/checkers/history/history.js';
import type { SequentialModel } from '../../simulation/checkers/history/model.js';
import { registerModel } from '../../simulation/checkers/history/register.js';
import {
  type VersionedKeyInput,
  type VersionedValue,
  versionedKeyModel,
} from '../../simulation/checkers/history/versioned-key.js';
import { registerHistory } from '../../support/history/history-diagram.js';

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
