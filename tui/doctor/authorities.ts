/** What `doctor` reports about certificate files, a change of CA and the users' secrets. Pure. */
import { joinNames, lockedOutUsers } from '../../protocol/tls/authorities.js';
import { listOf } from '../names.js';
import {
  type AuthoritySurvey,
  describeAuthority,
  shortId,
  trustedAuthorities,
  unreadyUsers,
} from '../session/roots.js';
import { type Finding, warning } from './findings.js';

export interface AuthorityReport {
  readonly findings: readonly Finding[];
  /** The state of a change of CA, if nothing is wrong with it. */
  readonly notes: readonly string[];
}

export function authorityReport(survey: AuthoritySurvey): AuthorityReport {
  const refusals = survey.nodes.flatMap(({ id, refusal }) => {
    const mend = 'correct the files: the node reads them every minute, and would not start with them';
    return refusal === null ? [] : [warning(`${id} keeps its previous certificate: ${refusal}`, mend)];
  });
  const { findings, notes } = survey.next === null ? steadyReport(survey) : changeReport(survey, survey.next);
  return { findings: [...refusals, ...lockoutFindings(survey), ...findings], notes };
}

function lockoutFindings({ nodes, users }: AuthoritySurvey): Finding[] {
  const affected = nodes.map(({ id, served }) => ({ id, names: lockedOutUsers(served, users) }));
  const names = [...new Set(affected.flatMap(({ names }) => names))];
  if (names.length === 0) return [];
  const ids = listOf(affected.filter(({ names }) => names.length > 0).map(({ id }) => id));
  return [
    warning(
      `users who cannot connect to ${ids}, because their secrets are for another authority: ${joinNames(names)}`,
      'run `concord user NAME secret` for each, or `concord user NAME remove` if the user is no longer needed, or restore the previous certificate',
    ),
  ];
}

function changeReport(survey: AuthoritySurvey, next: string): AuthorityReport {
  const name = describeAuthority(survey, next);
  const late = survey.nodes.filter(({ trusted }) => !trusted.some(({ id }) => id === next)).map(({ id }) => id);
  const unready = unreadyUsers(next, survey);
  const isOwn = survey.nodes.some(({ renewal }) => renewal === next);
  const findings: Finding[] = [];
  if (late.length > 0) {
    const mend = isOwn ? 'run `concord certs renew` again' : 'add it to ca there, before any node gets its certificate';
    findings.push(warning(`the new authority ${name} is not trusted by ${listOf(late)}`, mend));
  }
  if (unready.length > 0)
    findings.push(
      warning(
        `users without a secret for the new authority ${name}: ${joinNames(unready)}`,
        'run `concord user NAME secret` for each, and add the result to the secret that the user has',
      ),
    );
  const waiting = listOf(survey.nodes.filter(({ served }) => !served.includes(next)).map(({ id }) => id));
  const step = isOwn ? 'run `concord certs renew --yes`' : `install its certificate on ${waiting}`;
  const note = `all users have a secret for the new authority ${name}; once their programs have it, ${step}`;
  return { findings, notes: findings.length === 0 ? [note] : [] };
}

function steadyReport(survey: AuthoritySurvey): AuthorityReport {
  const { nodes, users, current } = survey;
  if (nodes.some(({ root }) => root !== current)) {
    const shown = nodes.map(({ id, root }) => `${id} ${describeAuthority(survey, root)}`).join(', ');
    const mend = 'install the certificate of the new authority on the remaining nodes';
    return { findings: [warning(`nodes have certificates of different authorities: ${shown}`, mend)], notes: [] };
  }
  const name = describeAuthority(survey, current);
  const served = nodes.flatMap((node) => node.served);
  // Such a secret works only while an intermediate or a cross-signed root stays in the chain.
  const indirect = users
    .filter(
      ([, ids]) => ids.every((id) => id !== null && id !== current) && ids.some((id) => served.includes(id ?? '')),
    )
    .map(([user]) => user);
  if (indirect.length > 0) {
    const what = `users whose secrets depend on another certificate of the chain than ${name}: ${joinNames(indirect)}`;
    return { findings: [warning(what, 'run `concord user NAME secret` for each before the chain changes')], notes: [] };
  }
  const others = trustedAuthorities(survey).filter(({ id }) => id !== current);
  const note = `all nodes have a certificate of ${name}; ca also trusts ${joinNames(others.map(({ id }) => shortId(id)))}`;
  return { findings: [], notes: others.length > 0 ? [note] : [] };
}
