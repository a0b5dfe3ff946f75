/** Histories that certainly are linearizable: clients call, an atomic object acts in between, clients return. */
import fc from 'fast-check';
import { type HistoryOperation, HistoryRecorder, type OperationHandle } from '../simulation/history/history.js';
import type { SequentialSpec } from './atomic-objects.js';

/** What becomes of a call: it acts once; and its answer comes, is lost before or after that; or it never acts. */
type CallOutcome = 'answered' | 'lost' | 'late' | 'never' | 'refused';

/** One thing that happens in a play: a client goes one step further, or a command given up long ago acts after all. */
export interface HistoryStep<I> {
  /** Of the client, or past the last for a command that was given up. */
  readonly who: number;
  /** What it asks for if it has nothing under way. */
  readonly input: I;
  readonly fate: CallOutcome;
  /** Milliseconds that pass before. */
  readonly ms: number;
  /** Chooses among several outcomes. */
  readonly pick: number;
}

/** Who has how many chances of what. */
export interface HistoryOptions {
  readonly clients: number;
  readonly moves_min: number;
  readonly moves_max: number;
  /** Of 100 operations, how many are lost, late, never run or refused. */
  readonly trouble: number;
}

/** Random moves with these inputs. */
export function anyHistorySteps<I>(
  input: fc.Arbitrary<I>,
  options: HistoryOptions,
): fc.Arbitrary<readonly HistoryStep<I>[]> {
  const { clients, moves_min, moves_max, trouble } = options;
  const fate = fc.oneof(
    { arbitrary: fc.constant<CallOutcome>('answered'), weight: 100 - trouble },
    { arbitrary: fc.constantFrom<CallOutcome>('lost', 'late', 'never', 'refused'), weight: trouble },
  );
  const step = fc.record({ who: fc.nat(clients), input, fate, ms: fc.nat(1), pick: fc.nat(3) });
  return fc.array(step, { minLength: moves_min, maxLength: moves_max, size: 'max' });
}

interface PendingCall<I, O> {
  readonly handle: OperationHandle;
  readonly input: I;
  readonly fate: CallOutcome;
  output: O | undefined;
  hasTakenEffect: boolean;
}

/** Plays the moves. `inputOf` makes the input of the n-th call of what its client is to ask for, and knows the answers so far. */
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
    if (call.fate === 'refused') recorder.rejected(call.handle, now);
    else if (call.fate === 'answered' && call.output !== undefined) {
      recorder.ok(call.handle, call.output, now);
      responses.push(call.output);
    } else recorder.unknown(call.handle);
    if (call.fate === 'late') abandoned.push(call);
  };
  for (const { who: client, input, fate, ms, pick } of steps) {
    now += ms;
    const call = busy.get(client);
    if (client >= clients) {
      const late = abandoned.splice(pick % Math.max(1, abandoned.length), 1)[0];
      if (late !== undefined) takeEffect(late, pick);
    } else if (call === undefined) {
      const callInput = inputOf(input, recorder.size, responses);
      const handle = recorder.call(`c${client}`, 'it', callInput, now);
      busy.set(client, { handle, input: callInput, fate, output: undefined, hasTakenEffect: false });
    } else if (!call.hasTakenEffect && (call.fate === 'answered' || call.fate === 'lost')) takeEffect(call, pick);
    else end(client, call);
  }
  return recorder.history();
}
