/** The audit log: one line in the node's log for each operator action and each failed login. */

import { clipText } from '../../protocol/encoding/fields.js';
import type { ConcordError } from '../../protocol/errors.js';
import type { Scheduler } from '../../protocol/platform/env.js';
import { parseSecret } from '../../protocol/secrets/secret.js';
import { redactSecrets } from '../../protocol/secrets/secret-text.js';
import type { Envelope } from '../../protocol/wire/envelope.js';
import type { WireMessage } from '../../protocol/wire/messages.js';
import { observeResponse, type Requester } from '../network/client.js';
import { hostOf } from '../network/peer-links.js';
import type { NodeEvent } from '../stats/node-event.js';
import { type AuditAction, auditActionOf, auditActionOfCommand } from './audit-actions.js';
import { LogRateLimiter } from './log-rate-limiter.js';
import { rejectionCodeOf } from './rejection.js';

/** The fields of an audit log line. All are always present. */
export type AuditLine = {
  /** Null if the client has a node's certificate, or if authentication is disabled. */
  readonly user: string | null;
  readonly address: string | null;
  readonly action: string;
  readonly target: string;
  readonly detail: string;
  /** `ok`, an error code, or `unknown` if the action may have taken effect. */
  readonly outcome: string;
  /** `group/session/sequence number` of a command, which is the same for each retry on every node; otherwise ''. */
  readonly request: string;
  /** The number of audit lines that the rate limit dropped. It is 0 except in the line that reports this count. */
  readonly suppressed: number;
};

const WINDOW_MS = 10_000;
/** Maximum number of login or relay audit lines per window, for one host and for all hosts. */
const CONNECTION_LINE_LIMITS = { perSource: 10, total: 100 };
/** Maximum audit lines about failed actions per window, for one user and for all. Successes are never suppressed. */
const FAILURE_LIMITS = { perSource: 100, total: 500 };
/** Number of recent commands that are remembered, so that a retry is not logged twice. */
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

const EMPTY_FIELDS = { user: null, address: null, target: '', detail: '', request: '', suppressed: 0 } as const;

export class AuditLog {
  readonly #write: (line: AuditLine) => void;
  readonly #loginLimiter: LogRateLimiter;
  readonly #relayLimiter: LogRateLimiter;
  readonly #failureLimiter: LogRateLimiter;
  readonly #recentCommands = new Set<string>();

  constructor(scheduler: Scheduler, event: (event: NodeEvent, fields: AuditLine) => void) {
    this.#write = (line) => event('audit', line);
    const reportSuppressed = (action: string) => (suppressed: number) =>
      this.#write({ ...EMPTY_FIELDS, action, outcome: 'suppressed', suppressed });
    this.#loginLimiter = new LogRateLimiter(scheduler, WINDOW_MS, CONNECTION_LINE_LIMITS, reportSuppressed('login'));
    this.#relayLimiter = new LogRateLimiter(scheduler, WINDOW_MS, CONNECTION_LINE_LIMITS, reportSuppressed('relay'));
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

  logRejection(client: Requester, message: WireMessage, { code }: ConcordError): void {
    const { user = null, address = '' } = client;
    if (code === 'LOGIN_FAILED') this.#logLogin(user, address, code);
    else {
      const action = auditActionOf(message);
      if (action !== undefined) this.#log(user, address, action, code);
    }
  }

  /** Logs a failed login. The logged user is the name in the secret, which is unverified. */
  logFailedLogin(address: string, secret: Buffer, { code }: ConcordError): void {
    this.#logLogin(parseSecret(secret.toString())?.user ?? null, address, code);
  }

  /**
   * Logs a client that this node relays to `member`. That member sees only this node's address: a relay connects
   * without its certificate, so the member could not trust an address that the relay passed on.
   */
  logRelay(user: string | null, address: string, member: string): void {
    if (this.#relayLimiter.tryAdmit(hostOf(address)))
      this.#write({ ...EMPTY_FIELDS, user, address, action: 'relay', target: member, outcome: 'ok' });
  }

  /** Logs the counts of suppressed audit lines that have not been reported yet. */
  close(): void {
    for (const limiter of [this.#loginLimiter, this.#relayLimiter, this.#failureLimiter]) limiter.flush();
  }

  #watchRequest(client: Requester, action: AuditAction | undefined): Requester {
    if (action === undefined) return client;
    // Read the user and address now, because the connection can close before the action ends.
    const { user = null, address = '' } = client;
    return observeResponse(client, (response) => this.#log(user, address, action, outcomeOf(response)));
  }

  #logLogin(user: string | null, address: string, outcome: string): void {
    if (this.#loginLimiter.tryAdmit(hostOf(address)))
      this.#write({ ...EMPTY_FIELDS, user, address, action: 'login', outcome });
  }

  #log(user: string | null, address: string, audited: AuditAction, outcome: string): void {
    if (TRANSIENT_CODES.has(outcome) || (audited.isRoutine && outcome !== 'FORBIDDEN')) return;
    const { request } = audited;
    const isEffective = outcome === 'ok' || outcome === 'unknown';
    const [action, target] = [sanitize(audited.action), sanitize(audited.target)];
    const detail = sanitize(audited.detail, isEffective ? DETAIL_LENGTH_MAX : TEXT_LENGTH_MAX);
    if (request !== '' && this.#isRetry(JSON.stringify([user, request, action, target, outcome]))) return;
    if (isEffective || this.#failureLimiter.tryAdmit(user ?? ''))
      this.#write({ user, address, action, target, detail, outcome, request, suppressed: 0 });
  }

  #isRetry(key: string): boolean {
    if (this.#recentCommands.has(key)) return true;
    if (this.#recentCommands.size === RECENT_COMMANDS_MAX)
      this.#recentCommands.delete(this.#recentCommands.values().next().value as string);
    this.#recentCommands.add(key);
    return false;
  }
}

function outcomeOf(response: WireMessage): string {
  if (response.kind === 'failure') return response.definite ? response.code : 'unknown';
  return rejectionCodeOf(response) ?? 'ok';
}

/** Redacts before truncating. Replaces Unicode line separators, which JSON does not escape and some tools split at. */
function sanitize(text: string, length_max = TEXT_LENGTH_MAX): string {
  return clipText(redactSecrets(text), length_max).replace(/[\u0085\u2028\u2029]/g, ' ');
}
