/** The user service of the coordination group. Every node has a replica, so it can authenticate users locally. */
import { timingSafeEqual } from 'node:crypto';
import { bytes, type Field, list, tuple, u53 } from '../../../protocol/encoding/fields.js';
import type { FieldsOf } from '../../../protocol/schema/operations.js';
import {
  type AccessRequirement,
  LEVEL_VERSIONS,
  type Permission,
} from '../../../protocol/schema/primitives/permissions.js';
import { type LimitValues, toLimitValues } from '../../../protocol/schema/services/service.js';
import {
  CA_ID_BYTES,
  PERMISSION_LIST,
  packPermissions,
  SECRET_CA_IDS,
  SECRET_HASH_BYTES,
  USER_SERVICE,
  unpackPermissions,
} from '../../../protocol/schema/services/users.js';
import { USER_NAME_PATTERN, USER_NAME_RULE } from '../../../protocol/secrets/secret.js';
import { isPrintable } from '../../../protocol/util/printable.js';
import type { ResultRow, ResultValue } from '../../engine/encoded.js';
import { hasBudget } from '../../engine/entry-budget.js';
import type { Revocation } from '../../engine/log-entries.js';
import { rejectMalformed } from '../../engine/operation-dispatcher.js';
import { ResponsePage } from '../../engine/paging.js';
import { findMissingPermission } from '../../engine/permissions.js';
import { RULES_V4 } from '../../engine/rules.js';
import {
  encodeResult,
  type GroupResourceUsage,
  type GroupService,
  type Handlers,
  type OutcomeOf,
  type Position,
  rejection,
} from '../../engine/service.js';
import { indexBy } from '../../engine/tables/indexes.js';
import type { RowCodec } from '../../engine/tables/stored-table.js';
import { lowestKeyElement, type ReadonlyIndex, type Table } from '../../engine/tables/table.js';
import { stringKey, tupleKey } from '../../engine/tables/table-keys.js';
import type { Tables } from '../../engine/tables/tables.js';
import type { SessionService } from '../sessions/sessions.js';

/** A user's permissions and secrets. Immutable: every change creates a new object. */
export interface User {
  readonly rights: readonly Permission[];
  /** The SHA-256 hashes of the user's secrets, newest first. */
  readonly secretHashes: readonly Buffer[];
  /** The ID of the certificate authority of each secret, in the order of `secretHashes`; null or missing if unknown. */
  readonly authorities?: readonly (Buffer | null)[];
  /** Cluster time at which the user expires, in ms. 0: never. */
  readonly expiresAt: number;
}

export interface UserChange {
  readonly user: string;
  /** The user's remaining permissions and affected sessions, or null if the user has kept every permission. */
  readonly revocation: Revocation | null;
}

/** Called for a user change while a log entry is being applied, so the callback must only record the change. */
export type OnUserChange = (change: UserChange) => void;

export type UserLimits = LimitValues<typeof USER_SERVICE.limits>;

/** A stored expiry time. Capped when read, because release 0.2.0 could store a value above 2^53 - 1. */
const EXPIRY_FIELD: Field<number> = {
  typeName: u53.typeName,
  check: (value) => u53.check(typeof value === 'number' ? clampToSafeInteger(value) : value),
};
const USER_FIELDS = tuple(
  PERMISSION_LIST,
  list(bytes(SECRET_HASH_BYTES), USER_SERVICE.limits.secrets_max.value),
  EXPIRY_FIELD,
);
const USER_ROW: RowCodec<string, User> = {
  since: 4,
  // Only `user.secret` records a CA, so the fourth item (rows version 5) never appears before `RULES_V4`.
  pack: ({ rights, secretHashes, expiresAt, authorities }) => [
    packPermissions(rights),
    secretHashes,
    expiresAt,
    ...(authorities === undefined ? [] : [authorities]),
  ],
  unpack(packed) {
    const hasAuthorities = Array.isArray(packed) && packed.length === 4;
    const [rights, secrets, ends] = USER_FIELDS.check(hasAuthorities ? packed.slice(0, 3) : packed);
    const [, , , authorities] = hasAuthorities ? packed : [];
    const ids = hasAuthorities ? SECRET_CA_IDS.check(authorities) : [];
    return {
      rights: unpackPermissions(rights),
      ...packSecrets(secrets.map((hash, i) => ({ hash, authority: ids[i] ?? null }))),
      expiresAt: clampToSafeInteger(ends),
    };
  },
};

/** A dummy hash to compare against, so that authentication takes the same time for an unknown user. */
const DUMMY_HASH = Buffer.alloc(SECRET_HASH_BYTES);

export class UserService implements GroupService<typeof USER_SERVICE> {
  readonly declaration = USER_SERVICE;
  readonly #table: Table<string, User>;
  readonly #limits: UserLimits;
  readonly #sessions: SessionService;
  readonly #onChange: OnUserChange;
  readonly #byExpiry: ReadonlyIndex<readonly [expiresAt: number, name: string], User>;
  readonly handlers: Handlers<typeof USER_SERVICE> = {
    'user.set': (argument, _command, at) => this.#set(argument, at),
    'user.secret': (argument) => this.#addSecret(argument),
    'user.authorities': (argument) => this.#listAuthorities(argument),
    'user.remove': ({ name }, _command, at) => this.#remove(name, at),
    'user.list': (argument, _command, { time }) => encodeResult(this.#list(argument, time).rows),
    'user.page': (argument, _command, { time }) => {
      const { rows, hasMore } = this.#list(argument, time);
      return encodeResult([rows, hasMore]);
    },
  };

  constructor(
    tables: Tables,
    sessions: SessionService,
    limits: UserLimits = toLimitValues(USER_SERVICE.limits),
    onChange: OnUserChange = () => {},
  ) {
    this.#sessions = sessions;
    this.#onChange = onChange;
    this.#table = tables.open('users', stringKey, USER_ROW);
    this.#byExpiry = indexBy(this.#table, tupleKey('number', 'string'), (name, { expiresAt }) =>
      expiresAt > 0 ? [expiresAt, name] : undefined,
    );
    this.#limits = limits;
  }

  get size(): number {
    return this.#table.size;
  }

  find(name: string): User | undefined {
    return this.#table.get(name);
  }

  all(): Iterable<readonly [name: string, user: User]> {
    return this.#table.scan();
  }

  /** A session without a user belongs to a node, or to a cluster without logins, and has every permission. */
  isPermitted(session: number, requirement: AccessRequirement): boolean {
    const name = this.#sessions.userOf(session);
    return (
      name === '' || findMissingPermission(this.find(name)?.rights ?? [], [requirement], () => false) === undefined
    );
  }

  /** True if `hash` matches one of the user's secrets. Takes the same time if the user does not exist. */
  verifySecret(name: string, hash: Buffer): boolean {
    const [first = DUMMY_HASH, second = DUMMY_HASH] = this.#table.get(name)?.secretHashes ?? [];
    const matchesFirst = timingSafeEqual(first, hash);
    const matchesSecond = timingSafeEqual(second, hash);
    return matchesFirst || matchesSecond;
  }

  #remove(name: string, at: Position): OutcomeOf<'user.remove'> {
    const wasRemoved = this.#table.delete(name);
    this.#revokeSessions(name, at);
    return encodeResult(wasRemoved ? name : null);
  }

  #revokeSessions(user: string, at: Position): void {
    this.#onChange({ user, revocation: { rights: [], sessions: this.#sessions.sessionsOf(user) } });
    if (at.rulesVersion >= RULES_V4) this.#sessions.stopRenewals(user, at);
  }

  #list({ after, most }: FieldsOf<'user.list'>, time: number): ResponsePage<ResultRow<'user.list'>> {
    const page = new ResponsePage<ResultRow<'user.list'>>(Math.min(most, this.#limits.user_rows_max));
    for (const [name, { rights, secretHashes, expiresAt }] of this.#table.scan(after)) {
      if (name === after) continue;
      if (
        !page.add([
          name,
          packPermissions(rights),
          secretHashes.length,
          expiresAt === 0 ? 0 : Math.max(1, expiresAt - time),
        ])
      )
        break;
    }
    return page;
  }

  advance(at: Position): void {
    const { time } = at;
    if (time < this.deadline()) return;
    let steps = 0;
    for (const [name, { expiresAt }] of this.#table.scan()) {
      if (expiresAt === 0 || expiresAt > time) continue;
      if (!hasBudget(at, steps++)) return;
      this.#table.delete(name);
      this.#revokeSessions(name, at);
    }
  }

  deadline(): number {
    return lowestKeyElement(this.#byExpiry);
  }

  resourceUsage(): GroupResourceUsage {
    return { users: { held: this.#table.size, limit: this.#limits.users_max } };
  }

  #set(argument: FieldsOf<'user.set'>, at: Position): OutcomeOf<'user.set'> {
    const { name, rights: packedPermissions, secrets: secretsToKeep, hash, ttl_ms } = argument;
    // Earlier releases cannot parse a newer permission, and their replicas must reach the same result.
    if (packedPermissions?.some(([level]) => at.rulesVersion < LEVEL_VERSIONS[level]))
      return rejectMalformed('user.set');
    const existing = this.#table.get(name);
    if (!USER_NAME_PATTERN.test(name)) return rejection('INVALID', `a user name must be ${USER_NAME_RULE}`);
    if (hash !== null && hash.length !== SECRET_HASH_BYTES)
      return rejection('INVALID', "a secret's SHA-256 hash must be 32 bytes long");
    const rights = packedPermissions === null ? existing?.rights : unpackPermissions(packedPermissions);
    if (rights === undefined) return rejection('NO_SUCH_USER', `user ${name} does not exist`, { name });
    if (!rights.every(({ names }) => isPrintable(names)))
      return rejection('INVALID', 'the names in a permission must not contain control characters');
    if (existing === undefined && this.#table.size >= this.#limits.users_max)
      return rejection('USER_LIMIT', `user limit reached (${this.#limits.users_max} per cluster): remove a user first`);
    const kept = existing === undefined ? [] : secretsOf(existing).slice(0, secretsToKeep);
    const secrets = [...(hash === null ? [] : [{ hash, authority: null }]), ...kept].slice(0, this.#limits.secrets_max);
    this.#table.put(name, {
      rights,
      ...packSecrets(secrets),
      expiresAt: ttl_ms === 0 ? 0 : clampToSafeInteger(at.time + ttl_ms),
    });
    // A new user must not inherit the sessions of a removed user with the same name.
    if (existing === undefined) this.#revokeSessions(name, at);
    else {
      const revocation = keepsAllPermissions(existing.rights, rights)
        ? null
        : { rights, sessions: this.#sessions.sessionsOf(name) };
      this.#onChange({ user: name, revocation });
    }
    return encodeResult([packPermissions(rights), secrets.length]);
  }

  #addSecret({ name, hash, authority, replaces, replaces_newer }: FieldsOf<'user.secret'>): OutcomeOf<'user.secret'> {
    if (hash.length !== SECRET_HASH_BYTES) return rejection('INVALID', "a secret's SHA-256 hash must be 32 bytes long");
    if (authority.length !== CA_ID_BYTES)
      return rejection('INVALID', 'the ID of a certificate authority must be 16 bytes long');
    const user = this.#table.get(name);
    if (user === undefined) return rejection('NO_SUCH_USER', `user ${name} does not exist`, { name });
    const previous = secretsOf(user);
    const others = replaces ? previous.filter((secret) => !secret.authority?.equals(authority)) : [];
    const kept = replaces_newer ? previous.slice(-1) : others.length > 0 ? others : previous;
    const secrets = [{ hash, authority }, ...kept].slice(0, this.#limits.secrets_max);
    this.#table.put(name, { rights: user.rights, ...packSecrets(secrets), expiresAt: user.expiresAt });
    this.#onChange({ user: name, revocation: null });
    return encodeResult([packPermissions(user.rights), secrets.length]);
  }

  #listAuthorities({ after, most }: FieldsOf<'user.authorities'>): OutcomeOf<'user.authorities'> {
    const page = new ResponsePage<ResultValue<'user.authorities'>[0][number]>(
      Math.min(most, this.#limits.user_rows_max),
    );
    for (const [name, user] of this.#table.scan(after)) {
      if (name === after) continue;
      if (!page.add([name, isInvitation(user) ? [] : secretsOf(user).map(({ authority }) => authority)])) break;
    }
    return encodeResult([page.rows, page.hasMore]);
  }
}

export function isInvitation({ rights }: User): boolean {
  return rights.length > 0 && rights.every(({ level }) => level === 'join');
}

interface StoredSecret {
  readonly hash: Buffer;
  readonly authority: Buffer | null;
}

function secretsOf({ secretHashes, authorities }: User): StoredSecret[] {
  return secretHashes.map((hash, i) => ({ hash, authority: authorities?.[i] ?? null }));
}

function packSecrets(secrets: readonly StoredSecret[]): Pick<User, 'secretHashes' | 'authorities'> {
  const authorities = secrets.map(({ authority }) => authority);
  return {
    secretHashes: secrets.map(({ hash }) => hash),
    ...(authorities.some((id) => id !== null) && { authorities }),
  };
}

function keepsAllPermissions(before: readonly Permission[], after: readonly Permission[]): boolean {
  return before.every((old) =>
    after.some(({ level, kind, names }) => level === old.level && kind === old.kind && names === old.names),
  );
}

function clampToSafeInteger(time: number): number {
  return Math.min(time, Number.MAX_SAFE_INTEGER);
}
