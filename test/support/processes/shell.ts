/** Runs shell command lines in which `concord` and `concord-node` invoke the executables of this build. */
import { execFile } from 'node:child_process';
import { CLI_PROGRAM, NODE_PROGRAM } from './programs.js';

const BASH_PRELUDE = 'set -o pipefail; concord() { "$N" "$T" "$@"; }; concord-node() { "$N" "$M" "$@"; };';

export interface ShellResult {
  readonly code: number;
  readonly out: string;
  readonly err: string;
}

export function runBash(cwd: string, line: string, variables: NodeJS.ProcessEnv = {}): Promise<ShellResult> {
  const env = { ...process.env, N: process.execPath, T: CLI_PROGRAM, M: NODE_PROGRAM, ...variables };
  return new Promise((resolve) => {
    const child = execFile('bash', ['-c', `${BASH_PRELUDE} ${line}`], { cwd, env }, (error, out, err) =>
      resolve({ code: error === null ? 0 : Number(error.code ?? -1), out, err }),
    );
    child.stdin?.end();
  });
}
