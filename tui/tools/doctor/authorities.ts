/** The `doctor` checks for certificate files, CA rotation and users' secrets. Pure. */
import { findLockedOutUsers, findUsersWithoutSecret, joinNames } from '../../../protocol/tls/authorities.js';
import {
  type AuthorityStatus,
  describeAuthority,
  shortCaId,
  trustedAuthorities,
} from '../../health/certificate-authorities.js';
import { advice, type CommandPlace, DEFAULT_PLACE, suggestInShell } from '../../syntax/advice.js';
import { formatList } from '../../syntax/names.js';
import { type DoctorFinding, warningFinding } from './findings.js';

export interface AuthorityReport {
  readonly findings: readonly DoctorFinding[];
  /** Progress notes about a CA rotation that has no problems. */
  readonly notes: readonly string[];
}

export function buildAuthorityReport(status: AuthorityStatus, place = DEFAULT_PLACE): AuthorityReport {
  const reloadFindings = status.nodes.flatMap(({ id, refusal }) => {
    const remedy =
      'fix the certificate files: the node reloads them every minute, and a restart would fail until they are fixed';
    return refusal === null ? [] : [warningFinding(`${id} keeps its previous certificate: ${refusal}`, remedy)];
  });
  const { findings, notes } =
    status.nextCaId === null ? checkCasOutsideRotation(status, place) : checkRotation(status, status.nextCaId, place);
  return {
    findings: [...reloadFindings, ...checkTlsNames(status, place), ...checkLockouts(status, place), ...findings],
    notes,
  };
}

/** Nodes that expect different names work only while every certificate has all of those names. */
function checkTlsNames({ nodes }: AuthorityStatus, place: CommandPlace): DoctorFinding[] {
  if (new Set(nodes.map(({ tls_name }) => tls_name.toLowerCase())).size < 2) return checkClientNames(nodes, place);
  const names = joinNames(nodes.map(({ id, tls_name }) => `${id} expects ${tls_name}`));
  const remedy =
    'set the same `tls_name` on all nodes, and restart them one by one: the new name if you are following "Changing the name" in the manual, and otherwise the name after the @ in your secrets';
  return [warningFinding(`nodes expect different names in certificates: ${names}`, remedy)];
}

/** A secret with another name works only while the certificates have that name too. */
function checkClientNames(nodes: AuthorityStatus['nodes'], place: CommandPlace): DoctorFinding[] {
  const users = [...new Set(nodes.flatMap(({ other_name_users }) => other_name_users))];
  if (users.length === 0) return [];
  const problem = `clients of ${joinNames(users)} still connect with a secret for another name than ${nodes[0]?.tls_name}, so a certificate with only that name would lock them out`;
  const remedy = advice`run ${suggestInShell('user NAME secret')} for each user, and restart their clients with the new secret`;
  return [warningFinding(problem, place.render(remedy))];
}

function checkLockouts({ nodes, users }: AuthorityStatus, place: CommandPlace): DoctorFinding[] {
  const affected = nodes.map(({ id, served }) => ({ id, names: findLockedOutUsers(served, users) }));
  const names = [...new Set(affected.flatMap(({ names }) => names))];
  if (names.length === 0) return [];
  const ids = formatList(affected.filter(({ names }) => names.length > 0).map(({ id }) => id));
  return [
    warningFinding(
      `the login secrets of ${joinNames(names)} are for another CA than the certificate of ${ids}, so these users cannot connect there`,
      place.render(
        advice`run ${suggestInShell('user NAME secret')} for each user, or ${suggestInShell('user NAME remove')} if the user is no longer needed, or restore the previous certificate`,
      ),
    ),
  ];
}

function checkRotation(status: AuthorityStatus, next: string, place: CommandPlace): AuthorityReport {
  const name = describeAuthority(status, next);
  const untrusting = status.nodes.filter(({ trusted }) => !trusted.some(({ id }) => id === next)).map(({ id }) => id);
  const usersWithoutSecret = findUsersWithoutSecret(next, status.users);
  const isRenewal = status.nodes.some(({ renewal }) => renewal === next);
  const findings: DoctorFinding[] = [];
  if (untrusting.length > 0) {
    const remedy = isRenewal
      ? place.render(advice`run ${suggestInShell('certs renew')} again`)
      : 'add the new CA to the `ca` file of those nodes before any node gets a certificate signed by it';
    findings.push(warningFinding(`the new CA ${name} is not trusted by ${formatList(untrusting)}`, remedy));
  }
  if (usersWithoutSecret.length > 0)
    findings.push(
      warningFinding(
        `the new CA is ${name}, but these users have no login secret for it yet: ${joinNames(usersWithoutSecret)}`,
        place.render(
          advice`run ${suggestInShell('user NAME secret')} for each user, and give their clients the new secret in addition to the current one`,
        ),
      ),
    );
  const pendingNodes = formatList(status.nodes.filter(({ served }) => !served.includes(next)).map(({ id }) => id));
  const step = isRenewal
    ? place.render(advice`run ${suggestInShell('certs renew --yes')}`)
    : `install certificates signed by it on ${pendingNodes}`;
  const note = `all users have a secret for the new CA ${name}; once their clients have the new secrets, ${step}`;
  return { findings, notes: findings.length === 0 ? [note] : [] };
}

function checkCasOutsideRotation(status: AuthorityStatus, place: CommandPlace): AuthorityReport {
  const { nodes, users, currentCaId } = status;
  if (nodes.some(({ root }) => root !== currentCaId)) {
    const issuers = nodes.map(({ id, root }) => `${id} ${describeAuthority(status, root)}`).join(', ');
    const remedy = 'install a certificate signed by the new CA on the remaining nodes';
    return { findings: [warningFinding(`nodes have certificates from different CAs: ${issuers}`, remedy)], notes: [] };
  }
  const name = describeAuthority(status, currentCaId);
  const served = nodes.flatMap((node) => node.served);
  // A secret that pins an intermediate or cross-signed certificate works only while that stays in the chain.
  const indirectUsers = users
    .filter(
      ([, ids]) => ids.every((id) => id !== null && id !== currentCaId) && ids.some((id) => served.includes(id ?? '')),
    )
    .map(([user]) => user);
  if (indirectUsers.length > 0) {
    const problem = `the login secrets of ${joinNames(indirectUsers)} pin an intermediate or cross-signed certificate instead of the root CA ${name}, so they stop working if that certificate leaves the chain`;
    return {
      findings: [
        warningFinding(
          problem,
          place.render(
            advice`run ${suggestInShell('user NAME secret')} for each user before the certificate chain changes`,
          ),
        ),
      ],
      notes: [],
    };
  }
  const otherCas = trustedAuthorities(status).filter(({ id }) => id !== currentCaId);
  const note = `all nodes have a certificate from the CA ${name}; the \`ca\` file also trusts ${joinNames(otherCas.map(({ id }) => shortCaId(id)))}`;
  return { findings: [], notes: otherCas.length > 0 ? [note] : [] };
}
