import type { ResultOf } from '../../schema/operations.js';
import { ADD_SECRET_PARAMS, USER_SERVICE } from '../../schema/services/users.js';
import { hashSecret, type Secret } from '../../secrets/secret.js';
import type { UserAuthorities } from '../../tls/authorities.js';
import type { CallOptions, CallResponse, Cluster } from '../types.js';

/**
 * Adds a secret to a user, which evicts the older of two. If `replaces` is true, it evicts a secret for the same CA,
 * not one for another CA. With `newer`, it evicts the newer secret.
 */
export async function addSecret(
  cluster: Cluster,
  { user, text, authorityId }: Secret,
  replaces: boolean | 'newer' = false,
  options?: CallOptions,
): Promise<CallResponse<ResultOf<'user.set'>>> {
  const secret = {
    name: user,
    hash: hashSecret(text),
    authority: authorityId,
    replaces: replaces === true,
    replaces_newer: replaces === 'newer',
  };
  return await cluster.command('user.secret', ADD_SECRET_PARAMS.toTuple(secret), options);
}

export interface SecretListing {
  readonly users: readonly UserAuthorities[];
}

/** Lists the CA of each secret of each user. The temporary user of an invitation is listed without secrets. */
export async function listSecrets(cluster: Cluster, options?: CallOptions): Promise<SecretListing> {
  const users: UserAuthorities[] = [];
  for (;;) {
    const [after = ''] = users.at(-1) ?? [];
    const { value } = await cluster.read('user.authorities', [after, USER_SERVICE.limits.user_rows_max.value], options);
    const [rows, hasMore] = value;
    for (const [user, ids] of rows) users.push([user, ids.map((id) => id && Buffer.from(id).toString('hex'))]);
    if (!hasMore) return { users };
  }
}
