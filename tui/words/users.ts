/** The words about users: programs and people that come from other machines, and what each of them may do. */
import { listUsers } from '../../protocol/client/listings.js';
import { ConcordError } from '../../protocol/errors.js';
import type { ResultOf } from '../../protocol/operations.js';
import { type Right, readRights, rightsText } from '../../protocol/rights.js';
import { drawSecret, hashOf } from '../../protocol/secret.js';
import { packRights, USERS, unpackRights } from '../../protocol/services/users.js';
import { type Answer, answerOf, type Call } from '../session/call.js';
import { rootsOf } from '../session/roots.js';
import { row } from './row.js';

/** Both secrets stay. */
const BOTH = USERS.limits.secrets_max.value;

export const USER_WORDS = {
  users: row({
    section: 'cluster',
    arguments: [],
    flags: [],
    effect: 'reads',
    returns: '[{user, may, secrets, left}]',
    help: 'who may come in from other machines, and what each may do',
    text: 'left: milliseconds until an invitation is over, else null. Where nodes have no certificate everybody may do everything, and there are no users.',
    examples: ['users'],
    shown: 'rows',
    async run(_, call) {
      const { rows, receipt } = await listUsers(await call.cluster(), '', call.asking(call.node));
      return answerOf<UserRow[]>(
        receipt,
        rows.map(([user, may, secrets, left]) => ({
          user,
          may: mayText(unpackRights(may)),
          secrets,
          left: left || null,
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
          secret: { help: 'another secret; the one before goes on until `forget`', effect: 'changes' },
          forget: { help: 'the older secret ends', effect: 'changes' },
          remove: { help: 'it may do nothing any more', effect: 'destroys' },
        },
      },
      { name: 'what', kind: 'texts', help: 'names, with * for any text', optional: true, shown: 'what...' },
    ],
    flags: [],
    effect: 'reads',
    returns: '{user, may, secrets, secret}',
    help: 'let a program or a person in, and say what it may do',
    text: 'What is not named is refused. A new user gets a secret, shown once: nobody can look it up. Said again, it may do what is said then. A program shows its secret as CONCORD_SECRET, or from a file.',
    examples: ['user resizer write queue=jobs* key=img:* read key=conf:*', 'user ann operate', 'user resizer secret'],
    shown: {
      is: 'what it may do, and its secret if there is a new one',
      text: (answer: UserAnswer) => userText(answer),
    },
    // A line of its own, so that it is not cut.
    screen: (answer: UserAnswer) => ({ text: userText(answer, '\n') }),
    run: ({ arguments: { name, action, what = [] } }, call) => changeUser(name, action, what, call),
  }),
} as const;

interface UserRow {
  readonly user: string;
  readonly may: string;
  readonly secrets: number;
  readonly left: number | null;
}

interface UserAnswer {
  readonly user: string;
  readonly may: string;
  /** How many there are now. */
  readonly secrets: number;
  /** The one that was just drawn. */
  readonly secret: string | null;
}

async function changeUser(
  name: string,
  action: string,
  what: readonly string[],
  call: Call,
): Promise<Answer<UserAnswer>> {
  const { common } = call;
  const asking = call.asking(call.node);
  if (common === null)
    throw new ConcordError(
      'INVALID',
      'nobody is asked who he is here: users are of clusters whose nodes have a certificate',
    );
  if (what.length > 0 && action !== 'read' && action !== 'write' && action !== 'operate')
    throw new ConcordError('USAGE', `user ${name} ${action} takes nothing more`);
  const cluster = await call.cluster();
  const set = async (rights: readonly Right[] | null, stay: number, hash: Buffer | null) => {
    const receipt = await cluster.command('user.set', [name, rights && packRights(rights), stay, hash, 0], asking);
    const [may, secrets] = receipt.value as ResultOf<'user.set'>;
    return { receipt, row: { user: name, may: mayText(unpackRights(may)), secrets, secret: null as string | null } };
  };
  const renewed = async () => {
    // For the certificate that nodes show once a renewal is complete: until then the secret before this one does.
    const { next: root } = await rootsOf(cluster);
    const { text } = drawSecret(name, { tls_name: common.tls_name, root });
    const { receipt, row } = await set(null, BOTH - 1, hashOf(text));
    return answerOf(receipt, { ...row, secret: text });
  };
  if (action === 'remove') {
    const receipt = await cluster.command('user.remove', [name], asking);
    if (receipt.value === null) throw new ConcordError('NO_SUCH_USER', `there is no user ${name}`);
    return answerOf(receipt, { user: name, may: mayText([]), secrets: 0, secret: null });
  }
  if (action === 'secret') return renewed();
  const rights = action === 'forget' ? null : readRights([action, ...what]);
  if (typeof rights === 'string') throw new ConcordError('USAGE', rights);
  const { receipt, row } = await set(rights, action === 'forget' ? BOTH - 1 : BOTH, null);
  return row.secrets === 0 && action !== 'forget' ? renewed() : answerOf(receipt, row);
}

function mayText(rights: readonly Right[]): string {
  return rightsText(rights) || 'nothing';
}

function userText({ user, may, secret }: UserAnswer, gap = ' '): string {
  return [`${user} may ${may}`, ...(secret === null ? [] : [`its secret, shown once:${gap}${secret}`])].join('\n');
}
