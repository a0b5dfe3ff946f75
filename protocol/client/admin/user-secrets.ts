/** Adds secrets to users, and lists the certificate authority (CA) of each secret. Has fallbacks for release 0.2.0. */
import { isUnknownCommand } from '../../errors.js';
import type { ResultOf } from '../../schema/operations.js';
import { ADD_SECRET_PARAMS, SET_USER_PARAMS, USER_ROW, USER_SERVICE } from '../../schema/services/users.js';
import { hashSecret, type Secret } from '../../secrets/secret.js';
import type { UserAuthorities } from '../../tls/authorities.js';
import type { CallOptions, CallResponse, Cluster } from '../types.js';
import { listUsers } from './listings.js';

/** Adds a secret to a user. If `replaces` is true, it evicts a secret for the same CA, not one for another CA. */
export async function addSecret(
  cluster: Cluster,
  { user, text, authorityId }: Secret,
  replaces = false,
  options?: CallOptions,
): Promise<CallResponse> {
  const secret = { name: user, hash: hashSecret(text), authority: authorityId, replaces };
  try {
    return await cluster.command('user.secret', ADD_SECRET_PARAMS.toTuple(secret), options);
  } catch (error) {
    if (!isUnknownCommand(error)) throw error;
    return await cluster.command('user.set', SET_USER_PARAMS.toTuple({ ...secret, rights: null, secrets: 1 }), options);
  }
}

export interface SecretListing {
  readonly users: readonly UserAuthorities[];
  /** False if the cluster's release is too old to record the CA of each secret. */
  readonly hasCaIds: boolean;
}

/** Lists the CA of each secret of each user. The temporary user of an invitation is listed without secrets. */
export async function listSecrets(cluster: Cluster, options?: CallOptions): Promise<SecretListing> {
  const users: UserAuthorities[] = [];
  try {
    for (;;) {
      const [after = ''] = users.at(-1) ?? [];
      const { value } = await cluster.read(
        'user.authorities',
        [after, USER_SERVICE.limits.user_rows_max.value],
        options,
      );
      const [rows, hasMore] = value as ResultOf<'user.authorities'>;
      for (const [user, ids] of rows) users.push([user, ids.map((id) => id && Buffer.from(id).toString('hex'))]);
      if (!hasMore) return { users, hasCaIds: true };
    }
  } catch (error) {
    if (!isUnknownCommand(error)) throw error;
    const { rows } = await listUsers(cluster, '', options);
    return {
      users: rows
        .map(USER_ROW.toFields)
        .map(({ name, secretCount, left_ms }) => [name, new Array(left_ms > 0 ? 0 : secretCount).fill(null)]),
      hasCaIds: false,
    };
  }
}
