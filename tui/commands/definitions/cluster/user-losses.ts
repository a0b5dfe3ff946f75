/** Describes what a change of a user would take away, for its confirmation. Each function returns null for nothing. */
import { listUsers } from '../../../../protocol/client/admin/listings.js';
import { ConcordError } from '../../../../protocol/errors.js';
import type { LoginReport } from '../../../../protocol/schema/logins.js';
import {
  formatPermissions,
  includesLevel,
  type Permission,
} from '../../../../protocol/schema/primitives/permissions.js';
import { USER_ROW, unpackPermissions } from '../../../../protocol/schema/services/users.js';
import { isPatternWithin } from '../../../../protocol/util/glob-sets.js';
import type { CommandCall } from '../../../connection/command-call.js';
import { type AuthorityStatus, shortCaId } from '../../../health/certificate-authorities.js';
import { compareNames } from '../../../syntax/names.js';

const NODE_TIMEOUT_MS = 2000;
const NAMED_CLIENTS_MAX = 5;
/** Positions among a user's secrets. */
const NEWER = 0;
const OLDER = 1;

export async function describeGrantLoss(
  user: string,
  granted: readonly Permission[],
  call: CommandCall,
): Promise<string | null> {
  const { rows } = await listUsers(await call.cluster(), '', call.callOptions(call.node));
  const current = rows.map((row) => USER_ROW.toFields(row)).find(({ name }) => name === user)?.permissions ?? [];
  const lost = findLostPermissions(unpackPermissions(current), granted);
  if (lost.length === 0) return null;
  return `${user} would lose \`${formatPermissions(lost)}\`, because a grant replaces all permissions. List every permission that ${user} should keep`;
}

export function findLostPermissions(current: readonly Permission[], granted: readonly Permission[]): Permission[] {
  return current.filter((permission) => !granted.some((other) => isIncludedIn(permission, other)));
}

function isIncludedIn({ level, kind, names }: Permission, other: Permission): boolean {
  if (!includesLevel(other, level)) return false;
  if (kind === '' || other.level === 'operate' || other.kind === 'all') return true;
  return kind === other.kind && isPatternWithin(names, other.names);
}

/** `replacedCa`: the CA of the new secret, if `user.secret` is to keep a secret for another CA. */
export async function describeSecretLoss(
  user: string,
  { users }: AuthorityStatus,
  replacedCa: string | null,
  isNewerChosen: boolean,
  call: CommandCall,
): Promise<string | null> {
  const [newer, older] = new Map(users).get(user) ?? [];
  if (older === undefined) return null;
  const replacesCa = replacedCa !== null && newer === replacedCa && older !== replacedCa;
  const position = isNewerChosen || replacesCa ? NEWER : OLDER;
  const secret = replacesCa
    ? `the secret for the CA ${shortCaId(replacedCa)}`
    : `the ${position === NEWER ? 'newer' : 'older'} secret`;
  const clients = await describeClients(user, [position], call);
  const usage =
    clients === null
      ? 'No client is connected with it, but a program that is not running may need it'
      : `Connected with it: ${clients}`;
  const remedy = position === OLDER ? '. If the newer secret was lost, add --replace-newer' : '';
  return `${user} already has two secrets, so a new one would revoke ${secret}. ${usage}${remedy}`;
}

export async function describeForgetLoss(
  user: string,
  { users }: AuthorityStatus,
  call: CommandCall,
): Promise<string | null> {
  if (new Map(users).get(user)?.[OLDER] === undefined) return null;
  const clients = await describeClients(user, [OLDER], call);
  return (
    clients &&
    `connected with the older secret of ${user}: ${clients}. A client that cannot read the newer secret when it reconnects is locked out`
  );
}

export async function describeRemovalLoss(user: string, call: CommandCall): Promise<string | null> {
  const clients = await describeClients(user, [NEWER, OLDER], call);
  const { rows } = await listUsers(await call.cluster(), '', call.callOptions(call.node));
  const operators = rows.filter(([, rights]) => rights.some(([level]) => level === 'operate')).map(([name]) => name);
  if (operators.join() === user)
    return `${user} is the last user with \`operate\`, so only a node's certificate could then manage users`;
  return clients && `it locks out the clients of ${user}: ${clients}`;
}

/** Asks every member, because a client can be connected to only some. A member that fails can have any clients. */
async function describeClients(user: string, secrets: readonly number[], call: CommandCall): Promise<string | null> {
  const cluster = await call.cluster();
  const clients = new Set<string>();
  const unknown: string[] = [];
  const askNode = async (node: string) => {
    const options = call.callOptions(node);
    const timeout_ms = Math.min(options.timeout_ms ?? NODE_TIMEOUT_MS, NODE_TIMEOUT_MS);
    try {
      const report = (await cluster.admin('logins', { user }, { ...options, timeout_ms })).value as LoginReport;
      for (const [name, host] of secrets.flatMap((secret) => report[secret] ?? [])) clients.add(`${name} at ${host}`);
    } catch (error) {
      if (!(error instanceof ConcordError) || error.code === 'FORBIDDEN' || error.code === 'CANCELLED') throw error;
      unknown.push(`${node} (${error.code === 'UNKNOWN_COMMAND' ? 'not upgraded yet' : error.code})`);
    }
  };
  await Promise.all(cluster.members.map(({ id }) => askNode(id)));
  const names = [...clients].sort(compareNames);
  const parts = [
    ...names.slice(0, NAMED_CLIENTS_MAX),
    ...(names.length > NAMED_CLIENTS_MAX ? [`at least ${names.length - NAMED_CLIENTS_MAX} more`] : []),
    ...(unknown.length > 0
      ? [`possibly clients of ${unknown.sort(compareNames).join(', ')}, which could not be asked`]
      : []),
  ];
  return parts.join(', ') || null;
}
