/** Parses histories from text diagrams: each row is a client, each bracket an operation, and the column is the time. */
import { type HistoryOperation, HistoryRecorder } from '../../simulation/checkers/history/history.js';
import type { HoldInput, HoldMode, HoldOutput } from '../../simulation/checkers/history/holds.js';
import type { QueueInput, QueueOutput } from '../../simulation/checkers/history/queue-facts.js';
import type { RegisterInput, RegisterOutput } from '../../simulation/checkers/history/register.js';
import type { PermitsInput, PermitsOutput } from '../../simulation/checkers/history/semaphore.js';

/** Converts the tokens in a bracket to an operation's input and output. */
interface OperationSyntax<I, O> {
  input(tokens: readonly string[]): I;
  output(tokens: readonly string[], input: I): O;
}

/**
 * Parses a diagram such as
 *
 *     w0     [enqueue a = 1]     [enqueue b ?]
 *     r0@q2         [dequeue = 1 a]     [size !]
 *
 * The response follows `=`. `?` marks an operation with an unknown outcome, and `!` a rejected operation. Within one
 * column, calls precede responses. The object's name can follow the client's name after `@` (default: "it").
 */
function parseDiagram<I, O>(
  { input, output }: OperationSyntax<I, O>,
  diagram: string,
): readonly HistoryOperation<I, O>[] {
  const recorder = new HistoryRecorder<I, O>();
  const events: { at: number; call: boolean; happen: () => void }[] = [];
  for (const line of diagram.split('\n')) {
    const [client = '', object = 'it'] = (line.trim().split(' ')[0] ?? '').split('@');
    for (const { 0: bracket, 1: text = '', index: at } of line.matchAll(/\[([^\]]*)\]/g)) {
      const [requestText = '', sign = '', responseText = ''] = text.split(/([=?!])/);
      const request = input(splitTokens(requestText));
      const end = at + bracket.length - 1;
      let handle = 0;
      const finish = () => {
        if (sign === '=') recorder.ok(handle, output(splitTokens(responseText), request), end);
        else if (sign === '!') recorder.rejected(handle, end);
        else recorder.unknown(handle);
      };
      const begin = () => {
        handle = recorder.call(client, object, request, at);
      };
      events.push({ at, call: true, happen: begin }, { at: end, call: false, happen: finish });
    }
  }
  events.sort((a, b) => a.at - b.at || Number(b.call) - Number(a.call));
  for (const event of events) event.happen();
  return recorder.history();
}

function splitTokens(text: string): string[] {
  return text.split(' ').filter((token) => token !== '');
}

/** Parses a queue history with operations like `enqueue a = 1`, `dequeue = 1 a`, `dequeue = empty`, `size = 1`. */
export function queueHistory(diagram: string): readonly HistoryOperation<QueueInput, QueueOutput>[] {
  return parseDiagram<QueueInput, QueueOutput>(
    {
      input: ([op, body = '']) => (op === 'enqueue' ? { op, body } : { op: op === 'size' ? op : 'dequeue' }),
      output: ([first, body = ''], { op }) => {
        if (first === 'empty') return null;
        return op === 'dequeue' ? { id: Number(first), body } : Number(first);
      },
    },
    diagram,
  );
}

/** Parses a register history with operations like `read = a`, `read = nothing`, `write a =`, `cas a b = true`. */
export function registerHistory(diagram: string): readonly HistoryOperation<RegisterInput, RegisterOutput>[] {
  const value = (token = '') => (token === 'nothing' ? null : token);
  return parseDiagram<RegisterInput, RegisterOutput>(
    {
      input: ([op, first, second = '']) => {
        if (op === 'write') return { op, value: value(first) };
        return op === 'cas' ? { op, expected: value(first), value: second } : { op: 'read' };
      },
      output: ([response], { op }) => {
        if (op === 'write') return null;
        return op === 'cas' ? response === 'true' : value(response);
      },
    },
    diagram,
  );
}

/**
 * Parses a history of lock holds with operations like `acquire a = 3` (mode x), `acquire a s = 3`, `convert a u = 3`,
 * `release a = true`, `end a ?`.
 */
export function holdHistory(diagram: string): readonly HistoryOperation<HoldInput, HoldOutput>[] {
  return parseDiagram<HoldInput, HoldOutput>(
    {
      input: ([op, owner = '', mode = 'x']) => {
        if (op === 'release' || op === 'end') return { op, owner };
        return { op: op === 'convert' ? op : 'acquire', owner, mode: mode as HoldMode };
      },
      output: ([response], { op }) => (op === 'release' ? response === 'true' : Number(response)),
    },
    diagram,
  );
}

/** Parses a semaphore history with operations like `acquire a 2 = true`, `release a 2 = false`, `end a ?`. */
export function permitsHistory(diagram: string): readonly HistoryOperation<PermitsInput, PermitsOutput>[] {
  return parseDiagram<PermitsInput, PermitsOutput>(
    {
      input: ([op, owner = '', permits]) =>
        op === 'end' ? { op, owner } : { op: op === 'release' ? op : 'acquire', owner, permits: Number(permits) },
      output: ([response]) => response === 'true',
    },
    diagram,
  );
}
