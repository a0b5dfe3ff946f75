/**
 * Passes the preload on to child processes and threads. `location` is the preload's URL if it is an ES module, and
 * otherwise its path. It replaces the package name, which a child in another directory could not resolve.
 */
import type { WorkerOptions } from 'node:worker_threads';
import { SECRET_VARIABLES } from '../../../../secrets/secret-text.js';

type StartOptions = Pick<WorkerOptions, 'execArgv' | 'env'>;

/** BullMQ's class `Child`, which starts the process or thread of a sandboxed processor. */
export interface Sandbox {
  opts: { workerForkOptions?: StartOptions; workerThreadsOptions?: StartOptions };
  init(): Promise<void>;
}

const NAMED_PRELOAD = /(?:--import|--require|-r)[= ]+("?)concord(?:-client)?\/bullmq\/register\1/;
const WHOLE_NAMED_PRELOAD = new RegExp(`^${NAMED_PRELOAD.source}$`);

const selectFlag = (location: string) => (location.startsWith('file:') ? '--import' : '--require');

/** Replaces the preload's package name in NODE_OPTIONS with its location. */
export function pinNodeOptions(location: string): void {
  const options = process.env['NODE_OPTIONS'];
  const pinned = `${selectFlag(location)} ${JSON.stringify(location)}`;
  if (options) process.env['NODE_OPTIONS'] = options.replace(NAMED_PRELOAD, () => pinned);
}

/** Gives each sandbox the preload and its variables, even if the application sets the sandbox's `execArgv` or `env`. */
export function preloadSandboxes(prototype: Sandbox, location: string): void {
  const { init } = prototype;
  prototype.init = function () {
    this.opts = {
      ...this.opts,
      workerForkOptions: extendOptions(this.opts.workerForkOptions ?? {}, location),
      workerThreadsOptions: extendOptions(this.opts.workerThreadsOptions ?? {}, location),
    };
    // BullMQ reads `process.execArgv` before its first `await`, and then assigns free debugger ports.
    const { execArgv } = process;
    process.execArgv = addPreload(execArgv, location);
    try {
      return init.call(this);
    } finally {
      process.execArgv = execArgv;
    }
  };
}

function extendOptions(options: StartOptions, location: string): StartOptions {
  const { execArgv, env, ...others } = options;
  const { CONCORD_NODES, CONCORD_SECRET = '', CONCORD_BULLMQ_TIMEOUT_MS = '' } = process.env;
  const { CONCORD_BULLMQ_SAME_SERVERS = '', CONCORD_CLIENT_ID = '', CONCORD_SECRET_FILE = '' } = process.env;
  // The two variables exclude each other, and the application's choice comes first.
  const hasOwnSecret = typeof env === 'object' && SECRET_VARIABLES.some((name) => env?.[name]);
  const variables = {
    CONCORD_NODES,
    ...(!hasOwnSecret && { CONCORD_SECRET, CONCORD_SECRET_FILE }),
    CONCORD_CLIENT_ID,
    CONCORD_BULLMQ_TIMEOUT_MS,
    CONCORD_BULLMQ_SAME_SERVERS,
  };
  return {
    ...others,
    ...(execArgv && { execArgv: addPreload(execArgv, location) }),
    // The symbol is SHARE_ENV.
    ...(env && { env: typeof env === 'symbol' ? env : { ...variables, ...env } }),
  };
}

function addPreload(execArgv: readonly string[], location: string): string[] {
  const others = execArgv.filter((arg, index) => {
    const forms = [arg, `${arg} ${execArgv[index + 1]}`, `${execArgv[index - 1]} ${arg}`];
    return !forms.some((form) => WHOLE_NAMED_PRELOAD.test(form));
  });
  return [selectFlag(location), location, ...others];
}
