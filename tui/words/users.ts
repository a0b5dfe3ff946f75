/** The words about users: programs and people that come from other machines, and what each of them may do. */

import type { Receipt } from '../../protocol/client/index.js';
import { listUsers } from '../../protocol/client/listings.js';
import { addSecret, listSecrets } from '../../protocol/client/user-secrets.js';
import { ConcordError } from '../../protocol/errors.js';
import type { ResultOf } from '../../protocol/operations.js';
import { type Right, readRights, rightsText } from '../../protocol/rights.js';
import { drawSecret } from '../../protocol/secret.js';
import { packRights, USERS, unpackRights } from '../../protocol/services/users.js';
import { type Answer, answerOf, type Call } from '../session/call.js';
import {
  type AuthoritySurvey,
  describeAuthority,
  findAuthority,
  shortId,
  surveyAuthorities,
} from '../session/roots.js';
import { row } from './row.js';

/** Both secrets stay. */
const BOTH = USERS.limits.secrets_max.value;

export const USER_WORDS = {
  users: row({
    section: 'cluster',
    arguments: [],
    flags: [],
    effect: 'reads',
    returns: '[{user, may, secrets, left, authorities}]',
    help: 'who may come in from other machines, and what each may do',
    text: 'left: milliseconds until an invitation is over, else null. authorities: the certificate authority of each secret, the newest first; ? if unknown. Where nodes have no certificate everybody may do everything, and there are no users.',
    examples: ['users'],
    shown: 'rows',
    async run(_, call) {
      const cluster = await call.cluster();
      const { rows, receipt } = await listUsers(cluster, '', call.asking(call.node));
      const authorities = new Map((await listSecrets(cluster, call.asking(call.node))).users);
      return answerOf<UserRow[]>(
        receipt,
        rows.map(([user, may, secrets, left]) => ({
          user,
          may: mayText(unpackRights(may)),
          secrets,
          left: left || null,
          authorities: (authorities.get(user) ?? []).map((id) => (id === null ? '?' : shortId(id))).join(' '),
        })),
      );
    },
  }),
  user: row({
    section: 'cluster',
    arguments: [
      { name: 'name', kind: 'text', help: 'of a program or a person' },
      {
        name: 'action',
        kind: 'choice',
        help: 'what it may do, or what becomes of it',
        choices: {
          read: { help: 'queue=jobs*, lock=, sem=, key=, file=, or all', effect: 'changes', needs: 'names, or all' },
          write: { help: 'the same, and read it too', effect: 'changes', needs: 'names, or all' },
          operate: { help: 'everything: members, faults, users, locks of others', effect: 'changes' },
          backup: { help: 'take backups, which contain all data', effect: 'changes' },
          secret: { help: 'another secret; the one before goes on until `forget`', effect: 'changes' },
          forget: { help: 'the older secret ends', effect: 'changes' },
          remove: { help: 'it may do nothing any more', effect: 'destroys' },
        },
      },
      { name: 'what', kind: 'texts', help: 'names, with * for any text', optional: true, shown: 'what...' },
    ],
    flags: [
      {
        name: 'authority',
        kind: 'text',
        help: 'issue the secret for this CA: its ID, or a part of its subject (default: the new CA during a change)',
      },
    ],
    effect: 'reads',
    returns: '{user, may, secrets, secret, authority}',
    help: 'let a program or a person in, and say what it may do',
    text: 'What is not named is refused. A new user gets a secret, shown once: nobody can look it up. Said again, it may do what is said then. A program shows its secret as CONCORD_SECRET, or from a file.',
    examples: [
      'user resizer write queue=jobs* key=img:* read key=conf:*',
      'user ann operate',
      'user nightly backup',
      'user resizer secret',
    ],
    shown: {
      is: 'what it may do, and its secret if there is a new one',
      text: (answer: UserAnswer) => userText(answer),
    },
    // A line of its own, so that it is not cut.
    screen: (answer: UserAnswer) => ({ text: userText(answer, '\n') }),
    run: ({ arguments: { name, action, what = [] }, flags: { authority } }, call) =>
      changeUser(name, action, what, authority, call),
  }),
} as const;

interface UserRow {
  readonly user: string;
  readonly may: string;
  readonly secrets: number;
  readonly left: number | null;
  readonly authorities: string;
}

interface UserAnswer {
  readonly user: string;
  readonly may: string;
  /** How many there are now. */
  readonly secrets: number;
  /** The secret that was just drawn. A user who is created during a change of CA gets two, on separate lines. */
  readonly secret: string | null;
  /** The authority of the new secret if it is not the only one that the nodes trust, else null. */
  readonly authority: string | null;
}

async function changeUser(
  name: string,
  action: string,
  what: readonly string[],
  authority: string | undefined,
  call: Call,
): Promise<Answer<UserAnswer>> {
  const { common } = call;
  const asking = call.asking(call.node);
  if (common === null)
    throw new ConcordError(
      'INVALID',
      'nobody is asked who he is here: users are of clusters whose nodes have a certificate',
    );
  if (what.length > 0 && !['read', 'write', 'operate', 'backup'].includes(action))
    throw new ConcordError('USAGE', `user ${name} ${action} takes nothing more`);
  if (authority !== undefined && action !== 'secret')
    throw new ConcordError('USAGE', `--authority applies only to \`user ${name} secret\``);
  const cluster = await call.cluster();
  const rowOf = (receipt: Receipt): UserAnswer => {
    const [may, secrets] = receipt.value as ResultOf<'user.set'>;
    return { user: name, may: mayText(unpackRights(may)), secrets, secret: null, authority: null };
  };
  const issue = async (isFirst: boolean) => {
    const survey = await surveyAuthorities(cluster, asking);
    const { current, next, nodes } = survey;
    const wanted = authority === undefined ? (next ?? current) : findAuthority(survey, authority);
    const draw = (id: string) => drawSecret(name, { tls_name: common.tls_name, root: Buffer.from(id, 'hex') });
    // A new user must be able to connect both before and after the change.
    const before = isFirst && wanted !== current ? [draw(current)] : [];
    for (const one of before) await addSecret(cluster, one, false, asking);
    const secret = draw(wanted);
    const receipt = await addSecret(cluster, secret, wanted !== current || next !== null, asking);
    return answerOf(receipt, {
      ...rowOf(receipt),
      secret: [...before, secret].map(({ text }) => text).join('\n'),
      authority: nodes.some(({ trusted }) => trusted.length > 1) ? describeAuthority(survey, wanted) : null,
    });
  };
  if (action === 'remove') {
    const receipt = await cluster.command('user.remove', [name], asking);
    if (receipt.value === null) throw new ConcordError('NO_SUCH_USER', `there is no user ${name}`);
    return answerOf(receipt, { user: name, may: mayText([]), secrets: 0, secret: null, authority: null });
  }
  if (action === 'secret') return issue(false);
  if (action === 'forget') refuseLockout(name, await surveyAuthorities(cluster, asking));
  const rights = action === 'forget' ? null : readRights([action, ...what]);
  if (typeof rights === 'string') throw new ConcordError('USAGE', rights);
  const stay = action === 'forget' ? BOTH - 1 : BOTH;
  const receipt = await cluster
    .command('user.set', [name, rights && packRights(rights), stay, null, 0], asking)
    .catch((error: unknown) => {
      throw explainUnknownPermission(error, rights ?? []);
    });
  const row = rowOf(receipt);
  return row.secrets === 0 && action !== 'forget' ? issue(true) : answerOf(receipt, row);
}

/** Until all nodes run 0.3.0, a cluster rejects the `backup` permission as a malformed argument. */
function explainUnknownPermission(error: unknown, rights: readonly Right[]): unknown {
  const isMalformed = error instanceof ConcordError && error.message.includes('user.set has other arguments');
  if (!isMalformed || !rights.some(({ level }) => level === 'backup')) return error;
  return new ConcordError('UNKNOWN_COMMAND', 'the `backup` permission needs release 0.3.0 on all nodes: upgrade them');
}

/** @throws ConcordError INVALID if a node accepts only the secret that `forget` would end */
function refuseLockout(name: string, { users, nodes }: AuthoritySurvey): void {
  const [newer, older] = users.find(([user]) => user === name)?.[1] ?? [];
  if (newer == null || older === undefined) return;
  const node = nodes.find(({ served }) => !served.includes(newer) && (older === null || served.includes(older)));
  if (node === undefined) return;
  throw new ConcordError(
    'INVALID',
    `${name} still needs the older secret, because ${node.id} has no certificate of the newer secret's authority: finish the change of CA first, or replace the older secret with \`user ${name} secret --authority ${shortId(node.root)}\``,
  );
}

function mayText(rights: readonly Right[]): string {
  return rightsText(rights) || 'nothing';
}

function userText({ user, may, secret, authority }: UserAnswer, gap = ' '): string {
  const label = secret?.includes('\n') ? 'its two secrets, shown once:\n' : `its secret, shown once:${gap}`;
  return [
    `${user} may ${may}`,
    ...(authority ? [`the new secret is for the authority ${authority}`] : []),
    ...(secret === null ? [] : [label + secret]),
  ].join('\n');
}
