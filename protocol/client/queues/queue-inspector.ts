/** Reads a queue's jobs and schedules one response at a time, without decoding bodies, for the library and the CLI. */
import type { RequestDestination } from '../../schema/routing.js';
import { type MessageState, PRIORITY } from '../../schema/services/queue-model.js';
import type { Compatibility } from '../session/compatibility.js';
import type { CallOptions } from '../session/types.js';
import { type ChildPage, readChildPages } from './child-pages.js';
import type { QueuedMessage } from './types.js';

/** The number of maximum-length stack traces that fit in one response. */
const STACK_TRACES_PER_PAGE = 170;
const SCHEDULES_PER_PAGE = 1000;

export interface MessageSelection {
  /** Default: all states. */
  readonly state?: MessageState | undefined;
  /** The last message of the previous page. Default: start at the first message. */
  readonly after?: Pick<QueuedMessage, 'priority' | 'id'> | undefined;
  readonly n: number;
}

export class QueueInspector {
  readonly #compatibility: Compatibility;
  readonly #target: RequestDestination;

  constructor(compatibility: Compatibility, target: RequestDestination) {
    this.#compatibility = compatibility;
    this.#target = target;
  }

  /** Returns up to `n` messages in delivery order. Large messages shorten a page, so only an empty one is last. */
  async messagePage(selection: MessageSelection, options: CallOptions): Promise<QueuedMessage<Buffer>[]> {
    const { state = '', after = { priority: PRIORITY.highest, id: 0 }, n } = selection;
    const argument = [state, after.priority, after.id, n] as const;
    const rows = await this.#compatibility.request(this.#target, 'queue.peek', argument, options);
    return rows.map(([id, state, body, deliveries, failures, until_ms, reason, priority]) => {
      return { id, state, body, deliveries, failures, priority, until_ms, reason };
    });
  }

  /** Returns `n` messages in delivery order, or fewer if the queue has no more. */
  async messages({ state, after, n }: MessageSelection, options: CallOptions): Promise<QueuedMessage<Buffer>[]> {
    const messages: QueuedMessage<Buffer>[] = [];
    for (;;) {
      const page = await this.messagePage({ state, after: messages.at(-1) ?? after, n: n - messages.length }, options);
      if (messages.push(...page) >= n || page.length === 0) return messages;
    }
  }

  /** Returns the stack trace of each dead letter's last error, or '' if it has none. */
  async stackTraces(letters: readonly { readonly id: number }[], options: CallOptions): Promise<string[]> {
    const stacks: string[] = [];
    for (let offset = 0; offset < letters.length; offset += STACK_TRACES_PER_PAGE) {
      const ids = letters.slice(offset, offset + STACK_TRACES_PER_PAGE).map(({ id }) => id);
      stacks.push(...(await this.#compatibility.request(this.#target, 'queue.stacks', [ids], options)));
    }
    return stacks;
  }

  /** Returns the timing of the schedules whose names follow `after`. Only an empty page is the last. */
  async schedulePage(after: string, options: CallOptions) {
    const rows = await this.#compatibility.request(this.#target, 'schedule.list', [after, SCHEDULES_PER_PAGE], options);
    return rows.map(([name, , , , , every_ms, , next_ms]) => ({ name, every_ms, next_ms }));
  }

  childPages(id: number, options: CallOptions, pageSize?: number): AsyncGenerator<ChildPage, undefined> {
    return readChildPages(this.#compatibility, this.#target, id, options, pageSize);
  }
}
