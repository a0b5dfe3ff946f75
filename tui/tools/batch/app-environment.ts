/** The environment of an app, which leads it to the batch's cluster and to no other. */

import { resolve } from 'node:path';
import { ENV_VAR_PREFIX } from '../../../protocol/config/settings.js';
import { SECRET_VARIABLES } from '../../../protocol/secrets/secret-text.js';
import type { GlobalOptions } from '../../config/global-options.js';
import { withClusterVariables } from '../with-lock/cluster-variables.js';
import type { BatchApp } from './batch.js';

/** Has a unique value for each start of an app, by which its processes are found. */
export const MARKER_VARIABLE = 'CONCORD_APP';

export const RUNNER_VARIABLES: readonly string[] = [
  'CONCORD_NODES',
  'CONCORD_CONNECT',
  'CONCORD_CLIENT_ID',
  MARKER_VARIABLE,
];

/** Concord's variables that concern no cluster: the preload's settings, and the marker of an enclosing `with-lock`. */
const NEUTRAL_VARIABLE = /^CONCORD_(?:BULLMQ_|WITH_LOCK$)/;

/** `localAddresses` are those of a local or temporary cluster; null if the batch runs on `options.connect`. */
export function createAppEnvironment(
  app: BatchApp,
  inherited: NodeJS.ProcessEnv,
  options: GlobalOptions,
  localAddresses: readonly string[] | null,
): NodeJS.ProcessEnv {
  // The options of a TUI describe its own cluster, even while a batch runs on a temporary one.
  const { connectName: _name, isOwnNode: _own, ...withoutRemote } = options;
  const selected = localAddresses === null ? options : withoutRemote;
  const hasOwnSecret = SECRET_VARIABLES.some((name) => name in app.env);
  const isKept = (name: string) => {
    // Any secret other than the runner's own login is meant for another cluster.
    if (SECRET_VARIABLES.includes(name))
      return localAddresses === null && options.login.by === 'variable' && !hasOwnSecret;
    if (name.startsWith(ENV_VAR_PREFIX)) return 'isOwnNode' in selected;
    return !name.startsWith('CONCORD_') || NEUTRAL_VARIABLE.test(name);
  };
  const kept = Object.fromEntries(Object.entries(inherited).filter(([name]) => isKept(name)));
  // The app runs in the directory of its batch file.
  if (kept['CONCORD_SECRET_FILE']) kept['CONCORD_SECRET_FILE'] = resolve(kept['CONCORD_SECRET_FILE']);
  const own = { ...kept, ...app.env, CONCORD_CLIENT_ID: app.name };
  return withClusterVariables(own, selected, localAddresses ?? options.connect);
}
