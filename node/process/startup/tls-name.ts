/** Asks the cluster for its TLS name, for a node that has not stored one and whose certificate has several names. */
import { connect } from '../../../protocol/client/index.js';
import { realEnv } from '../../../protocol/platform/real-env.js';
import { readStoredTlsName } from '../../../protocol/tls/certificate-files.js';
import { type Credentials, extractCertificates, listDnsNames } from '../../../protocol/tls/credentials.js';
import { TlsNetwork } from '../../../protocol/tls/network.js';
import { realFileSystem } from '../../environment/real-file-system.js';
import { hasMembersDigest } from '../../network/bootstrap.js';
import { type Identity, readIdentity } from '../../storage/identity.js';
import type { NodeConfig } from '../config/config.js';
import { CONNECT_TIMEOUT_MS, fromCallback } from './join.js';

/** Short, because the members may be waiting for this node, to bootstrap or to regain their quorum. */
const QUERY_TIMEOUT_MS = 3000;

/** Returns the name that a member reports. Returns '' if none does, or if this node has no choice to make. */
export async function askForTlsName(config: NodeConfig, credentials: Credentials): Promise<string> {
  const names = extractCertificates(credentials.cert).slice(0, 1).flatMap(listDnsNames);
  if (names.length < 2 || config.tls_name !== '' || readStoredTlsName(config.data) !== '') return '';
  // The start reports an unreadable identity later.
  const identity = await fromCallback<Identity | null>((done) => readIdentity(realFileSystem, config.data, done)).catch(
    () => null,
  );
  const isMember = identity !== null && hasMembersDigest(identity);
  const isJoining = !isMember && config.join.length > 0;
  if (!isMember && !isJoining && !config.rejoin) return '';
  const id = identity?.node ?? config.id;
  const known = [...Object.entries(identity?.addresses ?? {}), ...config.peers].filter(([member]) => member !== id);
  const nodes = [...known.map(([, address]) => address), ...config.join];
  if (nodes.length === 0) return '';
  const timeout_ms = isJoining && !config.rejoin ? CONNECT_TIMEOUT_MS : QUERY_TIMEOUT_MS;

  const askAs = async (name: string) => {
    await using cluster = await connect({
      nodes,
      cluster: config.cluster,
      clientId: `${id} starts`,
      timeout_ms,
      env: { ...realEnv(), network: new TlsNetwork({ ...credentials, name }), purpose: 'operator' },
    });
    const askMember = async (node: string) => {
      const { value } = await cluster.admin('certificate', { status: true }, { node, timeout_ms: QUERY_TIMEOUT_MS });
      const reported = (value as { readonly tls_name?: string }).tls_name;
      if (reported === undefined) throw new Error(`${node} reports no TLS name`);
      return reported;
    };
    const others = cluster.members.filter((member) => member.id !== id);
    return await Promise.any(others.map((member) => askMember(member.id))).catch(() => '');
  };
  // Any name that the certificates of both nodes have is enough to connect.
  return await Promise.any(names.map(askAs)).catch(() => '');
}
