/** The audit log: one line in the node's log for each operator action, destructive action and failed login. */

import type { ConcordError } from '../../protocol/errors.js';
import type { Scheduler } from '../../protocol/platform/env.js';
import { parseSecret } from '../../protocol/secrets/secret.js';
import { redactSecrets } from '../../protocol/secrets/secret-text.js';
import { truncateText } from '../../protocol/util/truncate-text.js';
import type { Envelope } from '../../protocol/wire/envelope.js';
import type { WireMessage } from '../../protocol/wire/messages.js';
import type { Outcome } from '../engine/service.js';
import { type ClientOrigin, observeResponse, type Requester } from '../network/client.js';
import { hostOf } from '../network/peer-links.js';
import type { AuditWriter } from '../replication/leader/audit-confirmer.js';
import type { NodeEvent } from '../stats/node-event.js';
import { type AuditAction, auditActionOf, auditActionOfCommand } from './audit-actions.js';
import { AuditPages } from './audit-pages.js';
import { LogRateLimiter } from './log-rate-limiter.js';
import { rejectionCodeOf } from './rejection.js';

/** The fields of an audit log line. All are always present. */
export type AuditLine = {
  /** Null if the client has a node's certificate, or if authentication is disabled. */
  readonly user: string | null;
  /** Null in the line that reports the number of suppressed lines, and in a line for a former leader. */
  readonly credential: ClientOrigin['credential'] | null;
  readonly claimed_user: ClientOrigin['claimed_user'];
  readonly address: string | null;
  readonly claimed_address: ClientOrigin['claimed_address'];
  readonly action: string;
  readonly target: string;
  readonly detail: string;
  /** `ok`, an error code, or `unknown` if the action may have taken effect. */
  readonly outcome: string;
  /** `group/session/sequence number` of a command, which is the same for each retry on every node; otherwise ''. */
  readonly request: string;
  /** The number of audit lines that the rate limit dropped. It is 0 except in the line that reports this count. */
  readonly suppressed: number;
  /** The number of jobs that a purge or the deletion of a queue has removed. Null in all other lines. */
  readonly jobs: number | null;
};

type Actor = Pick<AuditLine, 'user' | 'address' | keyof ClientOrigin>;

/** The log position and the encoded result of a command that has succeeded. */
interface AppliedCommand {
  readonly group: string;
  readonly index: number;
  readonly result: Buffer;
}

const WINDOW_MS = 10_000;
/** Maximum number of audit lines about failed logins per window, for one host and for all hosts. */
const LOGIN_LIMITS = { perSource: 10, total: 100 };
/** Maximum audit lines about failed actions per window, for one user and for all. Successes are never suppressed. */
const FAILURE_LIMITS = { perSource: 100, total: 500 };
/** Number of recent commands that are remembered, so that a retry is not logged too. */
const RECENT_COMMANDS_MAX = 1024;
const TEXT_LENGTH_MAX = 1024;
/** Length limit of the audit detail of an action that may have taken effect. It fits the longest permission list. */
const DETAIL_LENGTH_MAX = 20_000;

/** Errors that are not audited, because the request had no effect and the client retries, usually on another node. */
const TRANSIENT_CODES: ReadonlySet<string> = new Set([
  'NOT_LEADER',
  'NO_LEADER',
  'NO_SUCH_GROUP',
  'RETRY',
  'OVERLOADED',
  'STOPPING',
  'LANE_GAP',
  'WINDOW_FULL',
]);

const NO_ACTOR = { user: null, credential: null, claimed_user: null, address: null, claimed_address: null } as const;
const EMPTY_FIELDS = { ...NO_ACTOR, target: '', detail: '', request: '', suppressed: 0, jobs: null } as const;

export class AuditLog implements AuditWriter {
  readonly #write: (line: AuditLine) => void;
  readonly #loginLimiter: LogRateLimiter;
  readonly #failureLimiter: LogRateLimiter;
  readonly #recentCommands = new Set<string>();
  readonly #pages: AuditPages;

  constructor(scheduler: Scheduler, event: (event: NodeEvent, fields: AuditLine) => void) {
    this.#write = (line) => event('audit', line);
    this.#pages = new AuditPages(scheduler);
    const reportSuppressed = (action: string) => (suppressed: number) =>
      this.#write({ ...EMPTY_FIELDS, action, outcome: 'suppressed', suppressed });
    this.#loginLimiter = new LogRateLimiter(scheduler, WINDOW_MS, LOGIN_LIMITS, reportSuppressed('login'));
    this.#failureLimiter = new LogRateLimiter(scheduler, WINDOW_MS, FAILURE_LIMITS, reportSuppressed('failed actions'));
  }

  /** Wraps the client of a read or an admin request. Responding through the wrapper logs the request's outcome. */
  watchRequest(client: Requester, message: WireMessage): Requester {
    return this.#watchRequest(client, auditActionOf(message));
  }

  /** Wraps the client of a decoded command. Responding through the wrapper logs the command's outcome. */
  watchCommand(client: Requester, envelope: Envelope): Requester {
    return this.#watchRequest(client, auditActionOfCommand(envelope));
  }

  prepareLine(command: Envelope, outcome: Outcome, index: number): (() => void) | undefined {
    const action = auditActionOfCommand(command);
    if (action === undefined || action.isRoutine || outcome.form === 'rejection') return undefined;
    const actor = { ...NO_ACTOR, user: command.principal || null };
    if (outcome.form === 'pending') return () => this.#log(actor, action, 'unknown');
    const applied = { group: command.group, index, result: outcome.bytes };
    return outcome.isUnchanged ? undefined : () => this.#log(actor, action, 'ok', applied);
  }

  firstUnwrittenIndex(group: string): number {
    return this.#pages.firstUnwrittenIndex(group);
  }

  flush(group: string): void {
    this.#pages.flush(group);
  }

  logRejection(client: Requester, message: WireMessage, { code }: ConcordError): void {
    if (code === 'LOGIN_FAILED') this.#logLogin(actorOf(client), code);
    else {
      const action = auditActionOf(message);
      if (action !== undefined) this.#log(actorOf(client), action, code);
    }
  }

  /** Logs a failed login. The logged user is the name in the secret, which is unverified. */
  logFailedLogin(address: string, secret: Buffer, { code }: ConcordError): void {
    // Other errors mean that this node could not check the secret, for example during an election.
    if (code !== 'LOGIN_FAILED') return;
    const user = parseSecret(secret.toString())?.user ?? null;
    this.#logLogin({ ...NO_ACTOR, user, credential: secret.length > 0 ? 'secret' : 'none', address }, code);
  }

  /** Logs the unfinished paged actions, and the counts of suppressed audit lines that have not been reported yet. */
  close(): void {
    this.#pages.flush();
    for (const limiter of [this.#loginLimiter, this.#failureLimiter]) limiter.flush();
  }

  #watchRequest(client: Requester, action: AuditAction | undefined): Requester {
    if (action === undefined) return client;
    // Read the actor now, because the connection can close before the action ends.
    const actor = actorOf(client);
    return observeResponse(client, (response, isUnchanged) => {
      const applied = response.kind === 'reply' && response.ok ? response : undefined;
      if (!isUnchanged) this.#log(actor, action, outcomeOf(response), applied);
    });
  }

  #logLogin(actor: Actor, outcome: string): void {
    if (this.#loginLimiter.tryAdmit(hostOf(actor.address ?? '')))
      this.#write({ ...EMPTY_FIELDS, ...actor, action: 'login', outcome });
  }

  #log(actor: Actor, audited: AuditAction, outcome: string, applied?: AppliedCommand): void {
    if (TRANSIENT_CODES.has(outcome) || (audited.isRoutine && outcome !== 'FORBIDDEN')) return;
    const { user } = actor;
    const { request } = audited;
    const isEffective = outcome === 'ok' || outcome === 'unknown';
    const [action, target] = [sanitize(audited.action), sanitize(audited.target)];
    const detail = sanitize(audited.detail, isEffective ? DETAIL_LENGTH_MAX : TEXT_LENGTH_MAX);
    if (request !== '' && isRepeat(this.#recentCommands, [user, request, action, target, outcome])) return;
    const write = (jobs: number | null) =>
      this.#write({ ...actor, action, target, detail, outcome, request, suppressed: 0, jobs });
    const progress = applied && audited.progressOf?.(applied.result);
    if (applied !== undefined && progress !== undefined) {
      const session = request.slice(0, request.lastIndexOf('/'));
      const page = { group: applied.group, index: applied.index, isLaterPage: audited.isLaterPage === true, write };
      this.#pages.add(JSON.stringify([user, session, action, target, detail]), { ...page, ...progress });
    } else if (isEffective || this.#failureLimiter.tryAdmit(user ?? '')) write(null);
  }
}

/** Adds an entry to `recent`, and returns true if it was already there. */
function isRepeat(recent: Set<string>, entry: readonly unknown[]): boolean {
  const key = JSON.stringify(entry);
  if (recent.has(key)) return true;
  if (recent.size === RECENT_COMMANDS_MAX) recent.delete(recent.values().next().value as string);
  recent.add(key);
  return false;
}

function actorOf({ user, address = '', origin }: Requester): Actor {
  const { credential, claimed_user, claimed_address } = origin ?? NO_ACTOR;
  return {
    user: user ?? null,
    credential,
    claimed_user: sanitizeClaim(claimed_user),
    address,
    claimed_address: sanitizeClaim(claimed_address),
  };
}

/** A claim can be any text, including terminal escape sequences, which `jq -r` would print unescaped. */
function sanitizeClaim(claim: string | null): string | null {
  return claim && sanitize(claim).replace(/[\p{Cc}\p{Cf}]/gu, '\ufffd');
}

function outcomeOf(response: WireMessage): string {
  if (response.kind === 'failure') return response.definite ? response.code : 'unknown';
  return response.kind === 'pending' ? 'unknown' : (rejectionCodeOf(response) ?? 'ok');
}

/** Redacts before truncating. Replaces Unicode line separators, which JSON does not escape and some tools split at. */
function sanitize(text: string, length_max = TEXT_LENGTH_MAX): string {
  return truncateText(redactSecrets(text), length_max).replace(/[\u0085\u2028\u2029]/g, ' ');
}
