/** What an error says, for people who look at dead messages. */
import { clip } from '../../fields.js';
import { QUEUES } from '../../services/queues.js';

const { reason_length_max, stack_length_max } = QUEUES.limits;

/** The message of whatever was thrown, and its stack, as long as they may be. */
export function wordsOf(error: unknown): [reason: string, stack: string] {
  const { message, stack } = partsOf(error);
  return [clip(message, reason_length_max.value), clip(stack, stack_length_max.value)];
}

/** Programs throw anything: objects whose parts are no text, or that fail when they are asked. */
function partsOf(error: unknown): { readonly message: string; readonly stack: string } {
  try {
    const { message, stack } = Object(error) as { readonly message?: unknown; readonly stack?: unknown };
    return {
      message: typeof message === 'string' && message !== '' ? message : String(error),
      stack: typeof stack === 'string' ? stack : '',
    };
  } catch {
    return { message: 'the thrown value cannot be converted to a string', stack: '' };
  }
}
