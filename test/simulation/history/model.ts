/** The interface of a model for the checker: an object that does one operation after the other. */
import type { HistoryOperation } from './history.js';

/**
 * A sequential object. Models are pure: states never change, and a step costs about the same however much the object holds. `Output` must exclude undefined,
 * which stands for an answer that never came.
 */
export interface SequentialModel<State, Input, Output> {
  readonly name: string;
  readonly init: State;
  /**
   * The state after `input` was answered with `output`, or undefined when that answer is impossible. If `output` is undefined, any answer will do; then an
   * effect that nobody can ever notice may be left out by returning `state` itself.
   */
  step(state: State, input: Input, output: Output | undefined): State | undefined;
  /** Equal for two states if and only if no further operation can tell them apart. */
  key(state: State): string;
  /**
   * True when an operation with that answer never changes the state; if `output` is undefined, with any answer. Such an operation can go first wherever it
   * fits, and can be left out when its answer is unknown.
   */
  isReadOnly(input: Input, output: Output | undefined): boolean;
  /**
   * True when `goal`, which is impossible in this state, may become possible after this operation (`output` undefined: its answer is unknown). Operations that
   * do not help `goal`, nor one without effect, are not tried yet: it must be possible to do them later. Without this function, all operations are tried.
   */
  canEnable?(state: State, input: Input, output: Output | undefined, goal: SearchGoal<Input, Output>): boolean;
  /** Equal for two inputs that have the same effect in every state, as long as both answers are unknown. */
  effectKey(input: Input): string;
  /** The operation in a few words. `output` is undefined when the answer is unknown. */
  formatOperation(input: Input, output: Output | undefined): string;
  /** The state in a few words. */
  formatState(state: State): string;
  /**
   * The part of the object that the operation is about, if the parts are independent; undefined for an operation on all parts. If every operation of a history
   * has a part, the parts are checked one by one.
   */
  partitionOf?(input: Input): string | undefined;
  /** Reduces the history of one object by what its answers tell about each other, without changing the verdict. */
  reduceHistory?(operations: readonly HistoryOperation<Input, Output>[]): ReducedHistory<State, Input, Output>;
}

/** An answer that has to become possible. */
export interface SearchGoal<Input, Output> {
  readonly input: Input;
  readonly output: Output;
}

/** The result of `settle`. */
export interface ReducedHistory<State, Input, Output> {
  /** The model for the check. */
  readonly model: SequentialModel<State, Input, Output>;
  /** The operations to explain. */
  readonly operations: readonly HistoryOperation<Input, Output>[];
  /** Answers that no order can explain, in one line each. Empty when none was found so early. */
  readonly contradictions: readonly string[];
}
