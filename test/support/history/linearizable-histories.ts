/**
 * Generates histories that are linearizable by construction: an atomic object runs each call between its invocation and
 * its return.
 */
import * as fc from 'fast-check';
import {
  type HistoryOperation,
  HistoryRecorder,
  type OperationHandle,
} from '../../simulation/checkers/history/history.js';
import type { SequentialSpec } from './sequential-specs.js';

/**
 * The outcome of a call. `answered`: it takes effect and returns. `lost`: it takes effect, but the response is lost.
 * `late`: it can take effect after the client stops waiting. `never`: it has no effect and no response. `refused`: it
 * is rejected.
 */
type CallOutcome = 'answered' | 'lost' | 'late' | 'never' | 'refused';

/** One step of a generated history: a client advances its call, or an abandoned call takes effect late. */
export interface HistoryStep<I> {
  /**
   * Index of the client that acts in this step. An index beyond the last client makes an abandoned call take effect
   * instead.
   */
  readonly who: number;
  /** Input of the client's next call. Used only if the client has no call in flight. */
  readonly input: I;
  readonly fate: CallOutcome;
  /** Time that passes before this step, in ms. */
  readonly ms: number;
  /** A random number that chooses among a call's possible outcomes, or among the abandoned calls. */
  readonly pick: number;
}

export interface HistoryOptions {
  readonly clients: number;
  readonly steps_min: number;
  readonly steps_max: number;
  /** Percentage of calls that are lost, late, never run or rejected. */
  readonly faultPercent: number;
}

/** Generates random history steps whose call inputs come from `input`. */
export function anyHistorySteps<I>(
  input: fc.Arbitrary<I>,
  options: HistoryOptions,
): fc.Arbitrary<readonly HistoryStep<I>[]> {
  const { clients, steps_min, steps_max, faultPercent } = options;
  const fate = fc.oneof(
    { arbitrary: fc.constant<CallOutcome>('answered'), weight: 100 - faultPercent },
    { arbitrary: fc.constantFrom<CallOutcome>('lost', 'late', 'never', 'refused'), weight: faultPercent },
  );
  const step = fc.record({ who: fc.nat(clients), input, fate, ms: fc.nat(1), pick: fc.nat(3) });
  return fc.array(step, { minLength: steps_min, maxLength: steps_max, size: 'max' });
}

interface PendingCall<I, O> {
  readonly handle: OperationHandle;
  readonly input: I;
  readonly outcome: CallOutcome;
  output: O | undefined;
  hasTakenEffect: boolean;
}

/**
 * Runs `steps` against `object` and returns the history. `inputOf` derives the input of the n-th call from the step's
 * input and the responses so far.
 */
export function generateHistory<S, I, J, O>(
  object: SequentialSpec<S, J, O>,
  steps: readonly HistoryStep<I>[],
  clients: number,
  inputOf: (input: I, n: number, responses: readonly O[]) => J,
): readonly HistoryOperation<J, O>[] {
  const recorder = new HistoryRecorder<J, O>();
  const busy = new Map<number, PendingCall<J, O>>();
  const abandoned: PendingCall<J, O>[] = [];
  const responses: O[] = [];
  let { init: state } = object;
  let now = 0;
  const takeEffect = (call: PendingCall<J, O>, pick: number) => {
    const outcomes = object.run(state, call.input);
    const outcome = outcomes[pick % outcomes.length];
    if (outcome !== undefined) [state, call.output] = outcome;
    call.hasTakenEffect = true;
  };
  const end = (client: number, call: PendingCall<J, O>) => {
    busy.delete(client);
    if (call.outcome === 'refused') recorder.rejected(call.handle, now);
    else if (call.outcome === 'answered' && call.output !== undefined) {
      recorder.ok(call.handle, call.output, now);
      responses.push(call.output);
    } else recorder.unknown(call.handle);
    if (call.outcome === 'late') abandoned.push(call);
  };
  for (const { who: client, input, fate: outcome, ms, pick } of steps) {
    now += ms;
    const call = busy.get(client);
    if (client >= clients) {
      const late = abandoned.splice(pick % Math.max(1, abandoned.length), 1)[0];
      if (late !== undefined) takeEffect(late, pick);
    } else if (call === undefined) {
      const callInput = inputOf(input, recorder.size, responses);
      const handle = recorder.call(`c${client}`, 'it', callInput, now);
      busy.set(client, { handle, input: callInput, outcome, output: undefined, hasTakenEffect: false });
    } else if (!call.hasTakenEffect && (call.outcome === 'answered' || call.outcome === 'lost')) takeEffect(call, pick);
    else end(client, call);
  }
  return recorder.history();
}
