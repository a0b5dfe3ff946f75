/** Questions of programs: a read or an admin word, put to one node at a time. A program can give them up. */
import { ConcordError } from '../../errors.js';
import type { MessageOf } from '../../messages.js';
import type { Link } from '../links/link.js';
import { cancelled, onAbort } from './abort.js';
import type { Terms } from './arguments.js';
import { Ask, type Question, type Questions } from './ask.js';
import { rejecter } from './failing.js';
import { readReply } from './treatment.js';
import type { CallResponse } from './types.js';
import { WAITING_CALLS_MAX } from './waiting.js';

/** What kind of question it is, and which of the two kinds of answers fits. */
export type Kind = Pick<Question, 'effect' | 'group' | 'once'> & { readonly answers: 'reply' | 'answer' };

/** Asks a node and waits for an answer that fits. @throws ConcordError OVERLOADED, and what an `Ask` ends in */
export function question(
  questions: Questions,
  { node, signal, timeout_ms, hops }: Terms,
  kind: Kind,
  follow: boolean,
  message: Question['message'],
): Promise<CallResponse> {
  if (signal?.aborted === true) return Promise.reject(cancelled('the call was cancelled before it was sent'));
  if (questions.underWay.size >= WAITING_CALLS_MAX)
    return Promise.reject(
      new ConcordError(
        'OVERLOADED',
        `this client has reached its limit of ${WAITING_CALLS_MAX} reads and node requests in flight`,
      ),
    );
  const started_ms = questions.alarms.now();
  let abort = () => {};
  const asked = new Promise<CallResponse>((resolve) => {
    const reject = rejecter(resolve);
    const ask = new Ask(
      questions,
      {
        node,
        group: kind.group,
        leader: false,
        follow,
        effect: kind.effect,
        once: kind.once === true,
        message,
        answered: (answer, link) => {
          if (answer.kind === kind.answers)
            receiptOf(answer, link, questions.alarms.now() - started_ms, resolve, reject);
          else
            reject(
              new ConcordError('INTERNAL', `node ${link.node} sent an unexpected response of kind ${answer.kind}`),
            );
        },
        failed: reject,
        hops,
      },
      timeout_ms,
    );
    abort = () => ask.abandon('CANCELLED');
  });
  if (signal === undefined) return asked;
  return asked.finally(onAbort(signal, abort));
}

/** Resolves with the value in an answer, or rejects with the refusal in it. */
function receiptOf(
  answer: MessageOf<'reply'> | MessageOf<'answer'>,
  { node }: Link,
  ms: number,
  resolve: (receipt: CallResponse) => void,
  reject: (error: ConcordError) => void,
): void {
  if (answer.kind === 'answer') {
    resolve({ value: answer.value, node, group: '', term: 0, index: 0, ms });
    return;
  }
  const value = readReply(answer, node);
  const { group, term, index } = answer;
  if (value instanceof ConcordError) reject(value);
  else resolve({ value, node, group, term, index, ms });
}
