/** The interface of a sequential specification, against which the linearizability checker tests a history. */
import type { HistoryOperation } from './history.js';

/**
 * The sequential specification of an object. A model is pure: states are immutable, and the cost of a step barely
 * depends on the object's size. `Output` must exclude undefined, which represents a missing response.
 */
export interface SequentialModel<State, Input, Output> {
  readonly name: string;
  readonly init: State;
  /**
   * Returns the state after `input` produced `output`, or undefined if that output is impossible. An undefined `output`
   * matches any response; the model can then skip an effect that is never observable by returning `state` itself.
   */
  step(state: State, input: Input, output: Output | undefined): State | undefined;
  /** Returns a key that is equal for two states if and only if no later operation can distinguish them. */
  key(state: State): string;
  /**
   * Returns true if an operation with this output (any output, if undefined) never changes the state. The search takes
   * such an operation as soon as it fits, and omits it if its outcome is unknown.
   */
  isReadOnly(input: Input, output: Output | undefined): boolean;
  /**
   * Returns true if `goal`, which is impossible in `state`, may become possible after this operation. `output` is
   * undefined if the outcome is unknown. The search postpones operations that enable neither `goal` nor a read-only
   * operation, so the model must keep those operations possible later. Without this method, the search tries all
   * operations.
   */
  canEnable?(state: State, input: Input, output: Output | undefined, goal: SearchGoal<Input, Output>): boolean;
  /**
   * Returns a key that is equal for two inputs with the same effect in every state, provided that both outcomes are
   * unknown.
   */
  effectKey(input: Input): string;
  /** Formats an operation briefly. `output` is undefined if the outcome is unknown. */
  formatOperation(input: Input, output: Output | undefined): string;
  formatState(state: State): string;
  /**
   * Returns the independent partition of the object that the operation accesses, or undefined if it accesses all of
   * them. If every operation of a history has a partition, the partitions are checked separately.
   */
  partitionOf?(input: Input): string | undefined;
  /** Simplifies one object's history using what its responses imply about each other, without changing the verdict. */
  reduceHistory?(operations: readonly HistoryOperation<Input, Output>[]): ReducedHistory<State, Input, Output>;
}

/** A completed operation that the search is trying to make possible. */
export interface SearchGoal<Input, Output> {
  readonly input: Input;
  readonly output: Output;
}

/** A history after `SequentialModel.reduceHistory` has simplified it. */
export interface ReducedHistory<State, Input, Output> {
  /** The model to use for the search, which can be specialized to the history. */
  readonly model: SequentialModel<State, Input, Output>;
  /** The operations to linearize. */
  readonly operations: readonly HistoryOperation<Input, Output>[];
  /** One line for each response that no linearization can explain. Empty if none was found before the search. */
  readonly contradictions: readonly string[];
}
