/** CLI commands for users, their permissions and their login secrets. */

import { listUsers } from '../../../../protocol/client/admin/listings.js';
import { addSecret, listSecrets } from '../../../../protocol/client/admin/user-secrets.js';
import type { CallResponse } from '../../../../protocol/client/index.js';
import { ConcordError } from '../../../../protocol/errors.js';
import type { ResultOf } from '../../../../protocol/schema/operations.js';
import {
  formatPermissions,
  isPermissionVerb,
  PERMISSION_VERBS,
  type Permission,
  parsePermissions,
} from '../../../../protocol/schema/primitives/permissions.js';
import {
  packPermissions,
  SET_USER_PARAMS,
  USER_SERVICE,
  unpackPermissions,
} from '../../../../protocol/schema/services/users.js';
import { generateSecret } from '../../../../protocol/secrets/secret.js';
import { type CommandCall, type CommandOutcome, outcomeOf } from '../../../connection/command-call.js';
import {
  type AuthorityStatus,
  describeAuthority,
  fetchAuthorityStatus,
  findAuthority,
  shortCaId,
} from '../../../health/certificate-authorities.js';
import { AdviceError, advice, suggest } from '../../../syntax/advice.js';
import { defineCommand } from '../define-command.js';
import { describeForgetLoss, describeGrantLoss, describeRemovalLoss, describeSecretLoss } from './user-losses.js';

const SECRETS_MAX = USER_SERVICE.limits.secrets_max.value;
const PERMISSIONS_MAX = USER_SERVICE.limits.rights_max.value;

const GRANTS = Object.fromEntries(
  Object.entries(PERMISSION_VERBS).map(([verb, { help, kinds }]) => {
    const needs = kinds.length > 1 ? 'resources, such as queue=jobs* or all' : 'queues, such as queue=jobs*';
    return [
      verb,
      { help: `allow the user to ${help}`, effect: 'changes' as const, ...(kinds.length > 0 && { needs }) },
    ];
  }),
);

export const USER_COMMANDS = {
  users: defineCommand({
    section: 'cluster',
    effect: 'reads',
    returns: '[{user, may, secrets, left, authorities}]',
    help: 'list users and their permissions',
    details:
      "A cluster without a TLS certificate has no users, and every client has all permissions.\n`may`: the user's permissions.\n`left`: milliseconds until an invitation expires; otherwise null.\n`authorities`: the certificate authority of each secret, newest first; ? if unknown.",
    examples: ['users'],
    format: 'rows',
    async run(_, call) {
      const cluster = await call.cluster();
      const { rows, response } = await listUsers(cluster, '', call.callOptions(call.node));
      const authorities = new Map((await listSecrets(cluster, call.callOptions(call.node))).users);
      return outcomeOf<UserRow[]>(
        response,
        rows.map(([user, may, secrets, left]) => ({
          user,
          may: describePermissions(unpackPermissions(may)),
          secrets,
          left: left || null,
          authorities: (authorities.get(user) ?? []).map((id) => (id === null ? '?' : shortCaId(id))).join(' '),
        })),
      );
    },
  }),
  user: defineCommand({
    section: 'cluster',
    arguments: [
      { name: 'name', kind: 'text', help: 'the user name' },
      {
        name: 'action',
        kind: 'choice',
        help: 'a permission to grant, such as read, or a change to the user, such as remove',
        choices: {
          ...GRANTS,
          secret: {
            help: 'issue a new login secret; the previous one stays valid until `user <name> forget`',
            effect: 'changes',
          },
          forget: { help: "revoke the user's older login secret, to finish a rotation", effect: 'changes' },
          remove: { help: 'delete the user', effect: 'destroys' },
        },
      },
      {
        name: 'what',
        kind: 'texts',
        help: 'resources: `queue=`, `lock=`, `sem=`, `key=` or `file=` followed by a name with * as a wildcard, or `all`; further permissions can follow',
        optional: true,
        placeholder: 'resource...',
      },
    ],
    flags: [
      {
        name: 'authority',
        kind: 'text',
        help: 'issue the login secret for this certificate authority (CA), given by its ID or a part of its subject (default: the new CA while the CA is being replaced)',
      },
      {
        name: 'replace-newer',
        kind: 'switch',
        help: 'if the user has two secrets, revoke the newer one instead of the older, for example because it was lost',
      },
    ],
    effect: 'reads',
    returns: '{user, may, secrets, secret, authority, removed?}',
    help: 'create a user, set permissions, or rotate a secret',
    details:
      "Everything that is not granted is denied. Granting permissions to an existing user replaces the user's previous permissions. A new user gets a secret, which is shown once and cannot be retrieved later. Clients pass the secret in CONCORD_SECRET, or in the file that CONCORD_SECRET_FILE names.\nA command that would take something away names it, and needs a confirmation (`--yes`): a grant that omits a permission of the user, `secret` if the user already has two secrets, and `forget` if a client is connected with the older secret or a node cannot be asked.",
    examples: [
      'user resizer write queue=jobs* key=img:* read key=conf:*',
      'user shop produce queue=invoices',
      'user billing consume queue=invoices produce queue=mail',
      'user prometheus monitor',
      'user ann operate',
      'user nightly backup',
      'user resizer secret',
    ],
    format: {
      description: "the user's permissions, and the new secret if one was issued",
      text: (result: UserResult) => formatUser(result),
    },
    // Put the secret on its own line, so that the screen does not truncate it.
    screenResult: (result: UserResult) => ({ text: formatUser(result, '\n') }),
    run: ({ arguments: { name, action, what = [] }, flags }, call) =>
      changeUser(
        name,
        action,
        what,
        { authority: flags.authority, replacesNewer: flags['replace-newer'] === true, isConfirmed: 'yes' in flags },
        call,
      ),
    describeLoss: ({ arguments: { name } }, call) => describeRemovalLoss(name, call),
  }),
} as const;

interface UserRow {
  readonly user: string;
  readonly may: string;
  readonly secrets: number;
  readonly left: number | null;
  readonly authorities: string;
}

interface UserResult {
  readonly user: string;
  readonly may: string;
  readonly secrets: number;
  /** The new login secret. A user created during a CA rotation gets two secrets, on separate lines. */
  readonly secret: string | null;
  /** The CA of the new secret, or null if the nodes trust only one CA. */
  readonly authority: string | null;
  readonly removed?: true;
}

interface UserFlags {
  readonly authority: string | undefined;
  readonly replacesNewer: boolean;
  readonly isConfirmed: boolean;
}

async function changeUser(
  name: string,
  action: string,
  resources: readonly string[],
  { authority, replacesNewer, isConfirmed }: UserFlags,
  call: CommandCall,
): Promise<CommandOutcome<UserResult>> {
  const { secretTemplate } = call;
  const options = call.callOptions(call.node);
  if (secretTemplate === null) {
    // If only this CLI lacks credentials, the connection fails with the error that says so.
    if (call.place.isRemote) await call.cluster();
    throw new ConcordError(
      'INVALID',
      'cannot manage users: authentication is disabled because this cluster has no TLS certificate',
    );
  }
  if (resources.length > 0 && !isPermissionVerb(action))
    throw new ConcordError('USAGE', `too many arguments: \`user ${name} ${action}\` takes no further arguments`);
  const secretFlag = authority !== undefined ? '--authority' : replacesNewer && '--replace-newer';
  if (secretFlag && action !== 'secret')
    throw new ConcordError('USAGE', `${secretFlag} applies only to \`user ${name} secret\``);
  const cluster = await call.cluster();
  const toUserResult = (receipt: CallResponse<ResultOf<'user.set'>>): UserResult => {
    const [may, secrets] = receipt.value;
    return { user: name, may: describePermissions(unpackPermissions(may)), secrets, secret: null, authority: null };
  };
  const requireConfirmation = async (describeLoss: () => Promise<string | null>) => {
    const loss = isConfirmed ? null : await describeLoss();
    if (loss !== null)
      throw new ConcordError('CONFIRM', `the command requires confirmation: ${loss}`, { details: { loss } });
  };
  const issueSecret = async (isNewUser: boolean) => {
    const caStatus = await fetchAuthorityStatus(cluster, options);
    const { currentCaId, nextCaId, nodes } = caStatus;
    const targetCa = authority === undefined ? (nextCaId ?? currentCaId) : findAuthority(caStatus, authority);
    const replaces = targetCa !== currentCaId || nextCaId !== null;
    await requireConfirmation(() =>
      describeSecretLoss(name, caStatus, replaces ? targetCa : null, replacesNewer, call),
    );
    const generate = (id: string) =>
      generateSecret(name, { tls_name: secretTemplate.tls_name, authorityId: Buffer.from(id, 'hex') });
    // A new user must be able to connect both before and after the CA rotation.
    const currentCaSecrets = isNewUser && targetCa !== currentCaId ? [generate(currentCaId)] : [];
    for (const oldSecret of currentCaSecrets) await addSecret(cluster, oldSecret, false, options);
    const secret = generate(targetCa);
    const receipt = await addSecret(cluster, secret, replacesNewer ? 'newer' : replaces, options);
    return outcomeOf(receipt, {
      ...toUserResult(receipt),
      secret: [...currentCaSecrets, secret].map(({ text }) => text).join('\n'),
      authority: nodes.some(({ trusted }) => trusted.length > 1) ? describeAuthority(caStatus, targetCa) : null,
    });
  };
  if (action === 'remove') {
    const receipt = await cluster.command('user.remove', [name], options);
    if (receipt.value === null) throw new ConcordError('NO_SUCH_USER', `user ${name} does not exist`);
    return outcomeOf(receipt, {
      user: name,
      may: describePermissions([]),
      secrets: 0,
      secret: null,
      authority: null,
      removed: true,
    });
  }
  if (action === 'secret') return issueSecret(false);
  if (action === 'forget') {
    const caStatus = await fetchAuthorityStatus(cluster, options);
    preventLockout(name, caStatus);
    await requireConfirmation(() => describeForgetLoss(name, caStatus, call));
  }
  const permissions = action === 'forget' ? null : parsePermissions([action, ...resources]);
  if (typeof permissions === 'string') throw new ConcordError('USAGE', permissions);
  if (permissions !== null && permissions.length > PERMISSIONS_MAX)
    throw new ConcordError(
      'USAGE',
      `a user can have up to ${PERMISSIONS_MAX} permissions, got ${permissions.length}: cover several names with *`,
    );
  if (permissions !== null) await requireConfirmation(() => describeGrantLoss(name, permissions, call));
  const rights = permissions && packPermissions(permissions);
  const secrets = action === 'forget' ? SECRETS_MAX - 1 : SECRETS_MAX;
  const receipt = await cluster.command('user.set', SET_USER_PARAMS.toTuple({ name, rights, secrets }), options);
  const row = toUserResult(receipt);
  return row.secrets === 0 && action !== 'forget' ? issueSecret(true) : outcomeOf(receipt, row);
}

/** @throws ConcordError INVALID if a node accepts only the secret that `forget` would revoke */
function preventLockout(name: string, { users, nodes }: AuthorityStatus): void {
  const [newer, older] = new Map(users).get(name) ?? [];
  if (newer == null || older === undefined) return;
  const node = nodes.find(({ served }) => !served.includes(newer) && (older === null || served.includes(older)));
  if (node === undefined) return;
  throw new AdviceError(
    'INVALID',
    advice`${name} still needs the older secret, because the newer secret is for a CA that did not sign the certificate of ${node.id}: finish replacing the CA first, or replace the older secret with ${suggest(`user ${name} secret --authority ${shortCaId(node.root)}`)}`,
  );
}

function describePermissions(permissions: readonly Permission[]): string {
  return formatPermissions(permissions) || 'nothing';
}

function formatUser({ user, may, secret, authority, removed }: UserResult, separator = ' '): string {
  if (removed) return `removed user ${user}`;
  const label = secret?.includes('\n') ? 'its two secrets, shown once:\n' : `its secret, shown once:${separator}`;
  return [
    `${user} may ${may}`,
    ...(authority ? [`the new secret is for the authority ${authority}`] : []),
    ...(secret === null ? [] : [label + secret]),
  ].join('\n');
}
