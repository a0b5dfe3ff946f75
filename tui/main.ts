#!/usr/bin/env node
/** The `concord` executable. Has no JSX, because the environment must be set before Ink loads. */
import { isUtf8 } from 'node:buffer';
import { readFileSync } from 'node:fs';
import { CommanderError } from 'commander';
import { tryOr } from './control-flow.js';
import type { GlobalOptions } from './options.js';
import { EXIT } from './plain/exit-code.js';
import { runCommandLines, runStdin } from './plain/line-mode.js';
import { finishOutput, standardError, standardOutput } from './plain/standard-streams.js';
import { onLoginWarning } from './session/login.js';
import { runProgram } from './shell/program.js';
import { supportsFullScreen } from './terminal/environment.js';

/** Opens the TUI if both stdin and stdout are a TTY, and line mode otherwise. */
async function runInteractive(options: GlobalOptions): Promise<number> {
  const isTty = process.stdin.isTTY === true && process.stdout.isTTY === true;
  if (!isTty || options.plain || options.json || !supportsFullScreen(process.env)) return runStdin(options);
  // A warning on stderr would garble the screen.
  onLoginWarning(() => {});
  // Set `NODE_ENV` only here: a child of `with-lock` would inherit it, and npm would skip dev dependencies.
  await import('./env.js');
  const { runTui } = await import('./shell/screen-mode.js');
  return runTui(options);
}

async function runUpOrDown(verb: 'up' | 'down', options: GlobalOptions): Promise<number> {
  const upDown = await import('./shell/up-down.js');
  return upDown[verb](options, standardOutput());
}

function version(): string {
  const { version } = JSON.parse(readFileSync(new URL('../../package.json', import.meta.url), 'utf8')) as {
    version: string;
  };
  return version;
}

/** True if an argument was not UTF-8. Node.js substitutes U+FFFD, but Linux still has the original bytes. */
function hasInvalidUtf8(args: readonly string[]): boolean {
  const hasReplacement = args.some((arg) => arg.includes('\uFFFD'));
  return hasReplacement && tryOr(() => !isUtf8(readFileSync('/proc/self/cmdline')), false);
}

async function main(): Promise<number> {
  const args = process.argv.slice(2);
  if (hasInvalidUtf8(args)) {
    await standardError().writeLine(
      'error: an argument is not valid UTF-8: set the terminal to UTF-8, or pass the bytes as hex:00ff',
    );
    return EXIT.usage;
  }
  onLoginWarning((message) => void standardError().writeLine(`warning: ${message}`));
  try {
    return await runProgram(args, version, {
      interact: runInteractive,
      run: runCommandLines,
      up: (options) => runUpOrDown('up', options),
      down: (options) => runUpOrDown('down', options),
      invite: (options) => import('./shell/machines-mode.js').then(({ runInvite }) => runInvite(options)),
      createCerts: (directory, options) =>
        import('./shell/machines-mode.js').then(({ runCerts }) => runCerts(directory, options)),
      renewCerts: (options) => import('./shell/renew-mode.js').then(({ runRenew }) => runRenew(options)),
      doctor: (options) => import('./shell/doctor-mode.js').then(({ runDoctor }) => runDoctor(options)),
      dashboard: async (options) => {
        onLoginWarning(() => {});
        const { runDashboardCommand } = await import('./shell/dashboard-mode.js');
        return runDashboardCommand(options);
      },
      replay: async (file, options) => {
        await import('./env.js');
        const { runReplay } = await import('./shell/replay-mode.js');
        return runReplay(file, options);
      },
      bench: (kind, options) => import('./shell/bench-mode.js').then(({ runBench }) => runBench(kind, options)),
      withLock: (lock, program, options) =>
        import('./shell/with-lock-mode.js').then(({ runWithLock }) => runWithLock(lock, program, options)),
      drill: (files, options) => import('./shell/drill-mode.js').then(({ runDrills }) => runDrills(files, options)),
      batch: (files, options) =>
        import('./shell/batch-mode.js').then(({ runBatchFiles }) => runBatchFiles(files, options)),
    });
  } catch (error) {
    // Commander has already printed the error.
    if (error instanceof CommanderError) return error.exitCode === 0 ? EXIT.ok : EXIT.usage;
    throw error;
  }
}

// Exit explicitly, because an open stdin would keep the event loop alive.
process.exit(await finishOutput(await main()));
