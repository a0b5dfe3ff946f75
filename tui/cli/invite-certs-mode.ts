/** The `concord invite` and `concord certs` subcommands, which create the credentials that new nodes need. */

import { existsSync, mkdirSync } from 'node:fs';
import { join, resolve } from 'node:path';
import { createInvitation, formatInvitation, formatJoinInstructions } from '../../protocol/client/admin/invitation.js';
import { ConcordError } from '../../protocol/errors.js';
import { syncSavedFile } from '../../protocol/platform/durable-directory.js';
import { pemPathsIn, writePemFiles } from '../../protocol/tls/certificate-files.js';
import { createSelfSigned } from '../../protocol/tls/self-signed.js';
import type { GlobalOptions } from '../config/global-options.js';
import { fetchTrustRoots } from '../health/certificate-authorities.js';
import { createClusterHandle } from '../line-mode/line-mode.js';
import { standardOutput } from '../line-mode/standard-streams.js';
import { runAndReport } from './run-and-report.js';

/** Prints an invitation that is valid for one hour. */
export async function runInvite(options: GlobalOptions): Promise<number> {
  const handle = createClusterHandle(options);
  const run = async () => {
    // Report a missing cluster as such, and not as a missing certificate.
    await handle.context.supervisor();
    const { secretTemplate } = handle.context;
    if (secretTemplate == null)
      throw new ConcordError(
        'INVALID',
        'cannot create an invitation: this cluster has no TLS certificate; create a cluster that has one with `concord-node setup`',
      );
    if (options.readonly) throw new ConcordError('NOT_ALLOWED', 'invite is not allowed with --readonly');
    const cluster = await handle.context.cluster();
    const { current: authorityId } = await fetchTrustRoots(cluster);
    return {
      invitation: formatInvitation(await createInvitation(cluster, { tls_name: secretTemplate.tls_name, authorityId })),
    };
  };
  const exitCode = runAndReport('invite', options, standardOutput(), run, ({ invitation }) =>
    formatJoinInstructions(invitation),
  );
  return exitCode.finally(() => handle.close());
}

/** Writes a new cluster's certificate and key to a directory, for nodes that are configured with their paths. */
export function runCerts(directory: string, options: GlobalOptions): Promise<number> {
  const run = async () => {
    const paths = pemPathsIn(directory);
    const existing = Object.values(paths).find((path) => existsSync(path));
    if (existing !== undefined)
      throw new ConcordError(
        'ALREADY',
        `${existing} already exists and was not replaced, because nodes with different certificates cannot connect to each other; choose an empty directory`,
      );
    mkdirSync(directory, { recursive: true });
    writePemFiles(paths, createSelfSigned(options.cluster || 'concord'));
    for (const path of [paths.key, resolve(directory)]) syncSavedFile(path);
    return paths;
  };
  return runAndReport('certs', options, standardOutput(), run, (paths) => {
    const flags = Object.entries(paths).map(([name, path]) => `--${name} ${path}`);
    return `start every node with: ${flags.join(' ')}\nkeep ${join(directory, 'key.pem')} secret: anyone who has it can act as a node`;
  });
}
