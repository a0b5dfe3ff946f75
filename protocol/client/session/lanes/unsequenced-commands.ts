/**
 * Sends a lane's unsequenced commands. They are idempotent and have no sequence number, so they leave immediately,
 * whatever the lane is waiting for. Each one is resent until a leader reports that it is committed.
 */

import { CallbackTimer, type TimerHeap, UNSET_SLOT } from '../../../platform/timer-heap.js';
import { encodeEnvelope } from '../../../wire/envelope.js';
import type { Link, LinkRequest, NodeResponse } from '../../links/link.js';
import type { LinkPool } from '../../links/links.js';
import { type CommandSpec, INTERNAL_COMMAND_DEADLINE_MS } from '../calls/call.js';
import { errorFromFailure, isPermanentError, retryActionFor } from '../calls/retry-policy.js';
import type { CommandPipeline } from './pipeline.js';

const RESEND_DELAY_MS = 50;

export type UnsequencedSpec = Pick<CommandSpec, 'operation' | 'name' | 'body'>;

interface UnsequencedCommand extends LinkRequest {
  readonly spec: UnsequencedSpec;
  /** The link of the attempt in flight, or undefined if the command must be resent. */
  link: Link | undefined;
  correlation: number;
}

export class UnsequencedCommands {
  /** The sequence number up to which these commands confirm the lane's responses. */
  confirmedUpTo = 0;
  readonly #group: string;
  readonly #links: LinkPool;
  readonly #timers: TimerHeap;
  readonly #pipeline: CommandPipeline;
  /** Bounded by the session's messages in flight, because no new message arrives while there is no leader. */
  readonly #uncommitted = new Set<UnsequencedCommand>();
  readonly #resendTimer = new CallbackTimer(() => this.resend());

  constructor(group: string, links: LinkPool, timers: TimerHeap, pipeline: CommandPipeline) {
    this.#group = group;
    this.#links = links;
    this.#timers = timers;
    this.#pipeline = pipeline;
  }

  send(spec: UnsequencedSpec): void {
    const command: UnsequencedCommand = {
      spec,
      link: undefined,
      correlation: 0,
      onResponse: (response, link) => this.#onResponse(command, response, link),
      onLost: () => this.#resendLater(command),
    };
    this.#uncommitted.add(command);
    this.confirmedUpTo = this.#pipeline.window.confirmedUpTo;
    this.#transmit(command);
  }

  /** Sends the current leader each command that it does not have yet. */
  resend(): void {
    const { leader } = this.#pipeline.route;
    for (const command of this.#uncommitted)
      if (command.link === undefined || (leader !== undefined && command.link !== leader)) this.#transmit(command);
  }

  /** Drops all commands, because their session has ended. */
  clear(): void {
    for (const { link, correlation } of this.#uncommitted) link?.forget(correlation);
    this.#uncommitted.clear();
    this.confirmedUpTo = 0;
    this.#timers.clear(this.#resendTimer);
  }

  #transmit(command: UnsequencedCommand): void {
    const { route, sessionId, window } = this.#pipeline;
    const link = route.leader;
    command.link?.forget(command.correlation);
    if (link?.isUp !== true) {
      this.#resendLater(command);
      return;
    }
    const { operation, name, body } = command.spec;
    const envelope = encodeEnvelope({
      group: this.#group,
      session: sessionId,
      lane: 0,
      confirmed: window.confirmedUpTo,
      deadline_ms: INTERNAL_COMMAND_DEADLINE_MS,
      name,
      fence: '',
      principal: this.#links.identity?.user ?? '',
      operation,
      body,
    });
    command.link = link;
    command.correlation = link.register(command);
    link.send({ kind: 'command', correlation: command.correlation, envelope });
  }

  #onResponse(command: UnsequencedCommand, response: NodeResponse, link: Link): void {
    const error = response.kind === 'failure' ? errorFromFailure(response) : undefined;
    if (error === undefined || error.code === 'SESSION_EXPIRED' || isPermanentError(error.code)) {
      this.#uncommitted.delete(command);
      return;
    }
    this.#resendLater(command);
    if (retryActionFor(error.code) === 'elsewhere') this.#links.recordRedirect(this.#group, link, error);
  }

  #resendLater(command: UnsequencedCommand): void {
    command.link = undefined;
    if (this.#resendTimer.slot === UNSET_SLOT) this.#timers.set(this.#resendTimer, RESEND_DELAY_MS);
  }
}
