/** The node's side of the safety net for waits. A client's `WaitVerifier` asks, and decides whether a wait is lost. */
import { ConcordError } from '../../protocol/errors.js';
import type { MessageOf } from '../../protocol/wire/messages.js';
import { sendFailure } from '../network/client.js';
import type { ClientConnection } from '../network/clients.js';
import type { Groups } from '../replication/groups/groups.js';
import type { SubscriptionTable } from './subscriptions.js';
import { WorkBudget } from './work-budget.js';

/** Longest time that the node spends on consecutive verifications before it rejects further ones. */
const BURST_MS = 50;
const NO_BYTES = Buffer.alloc(0);

export class WaitVerification {
  repairCount = 0;
  readonly #groups: Groups;
  readonly #subscriptions: SubscriptionTable;
  readonly #budget: WorkBudget;

  constructor(groups: Groups, subscriptions: SubscriptionTable, now: () => number) {
    this.#groups = groups;
    this.#subscriptions = subscriptions;
    this.#budget = new WorkBudget(now, BURST_MS);
  }

  verify(client: ClientConnection, request: MessageOf<'waits_verify'>): void {
    const { correlation } = request;
    if (this.#budget.isExhausted) {
      sendFailure(
        client,
        correlation,
        new ConcordError('OVERLOADED', 'too many waits are being verified: retry later'),
      );
      return;
    }
    const value = this.#budget.spend(() => this.#findMissing(client, request)) ?? null;
    const respond = () => client.respond({ kind: 'answer', correlation, value });
    if (value === null) respond();
    // The wait may have ended normally, so the response must not overtake a large outcome in either queue.
    else
      client.queueLargeValue(NO_BYTES, () =>
        client.queueLargeResponse((done) => {
          respond();
          done();
        }, 'delivery'),
      );
  }

  /** On a new connection, a client resends all kinds of wait and learns the leaders, whatever has caused the loss. */
  repair({ connection }: ClientConnection): void {
    this.repairCount++;
    connection.refuse('RETRY', 'the node has lost a wait of this connection: reconnect, and resend all waits');
  }

  #findMissing(client: ClientConnection, { group, session, type, ids }: MessageOf<'waits_verify'>): number | undefined {
    if (type === 'subscription') return ids.find((id) => !this.#subscriptions.has(client, id));
    // A keepalive reports the end of a session.
    if (!this.#groups.sessions.isOpen(session)) return undefined;
    const replica = this.#groups.replica(group);
    return ids.find((id) =>
      type === 'command' ? !replica?.willPushOutcome(client, session, id) : !replica?.willPushRecalls(client, session),
    );
  }
}
