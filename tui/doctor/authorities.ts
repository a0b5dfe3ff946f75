/** What `doctor` reports about certificate files, a change of CA and the users' secrets. Pure. */
import { findLockedOutUsers, joinNames } from '../../protocol/tls/authorities.js';
import { formatList } from '../names.js';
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
    const mend =
      'fix the certificate files: the node reloads them every minute, and a restart would fail until they are fixed';
    return refusal === null ? [] : [warning(`${id} keeps its previous certificate: ${refusal}`, mend)];
  });
  const { findings, notes } = survey.next === null ? steadyReport(survey) : changeReport(survey, survey.next);
  return { findings: [...refusals, ...lockoutFindings(survey), ...findings], notes };
}

function lockoutFindings({ nodes, users }: AuthoritySurvey): Finding[] {
  const affected = nodes.map(({ id, served }) => ({ id, names: findLockedOutUsers(served, users) }));
  const names = [...new Set(affected.flatMap(({ names }) => names))];
  if (names.length === 0) return [];
  const ids = formatList(affected.filter(({ names }) => names.length > 0).map(({ id }) => id));
  return [
    warning(
      `the login secrets of ${joinNames(names)} are for another CA than the certificate of ${ids}, so these users cannot connect there`,
      'run `concord user NAME secret` for each user, or `concord user NAME remove` if the user is no longer needed, or restore the previous certificate',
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
    const mend = isOwn
      ? 'run `concord certs renew` again'
      : 'add the new CA to the `ca` file of those nodes before any node gets a certificate signed by it';
    findings.push(warning(`the new CA ${name} is not trusted by ${formatList(late)}`, mend));
  }
  if (unready.length > 0)
    findings.push(
      warning(
        `the new CA is ${name}, but these users have no login secret for it yet: ${joinNames(unready)}`,
        'run `concord user NAME secret` for each user, and give their clients the new secret in addition to the current one',
      ),
    );
  const waiting = formatList(survey.nodes.filter(({ served }) => !served.includes(next)).map(({ id }) => id));
  const step = isOwn ? 'run `concord certs renew --yes`' : `install certificates signed by it on ${waiting}`;
  const note = `all users have a secret for the new CA ${name}; once their clients have the new secrets, ${step}`;
  return { findings, notes: findings.length === 0 ? [note] : [] };
}

function steadyReport(survey: AuthoritySurvey): AuthorityReport {
  const { nodes, users, current } = survey;
  if (nodes.some(({ root }) => root !== current)) {
    const shown = nodes.map(({ id, root }) => `${id} ${describeAuthority(survey, root)}`).join(', ');
    const mend = 'install a certificate signed by the new CA on the remaining nodes';
    return { findings: [warning(`nodes have certificates from different CAs: ${shown}`, mend)], notes: [] };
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
    const what = `the login secrets of ${joinNames(indirect)} pin an intermediate or cross-signed certificate instead of the root CA ${name}, so they stop working if that certificate leaves the chain`;
    return {
      findings: [warning(what, 'run `concord user NAME secret` for each user before the certificate chain changes')],
      notes: [],
    };
  }
  const others = trustedAuthorities(survey).filter(({ id }) => id !== current);
  const note = `all nodes have a certificate from the CA ${name}; the \`ca\` file also trusts ${joinNames(others.map(({ id }) => shortId(id)))}`;
  return { findings: [], notes: others.length > 0 ? [note] : [] };
}
