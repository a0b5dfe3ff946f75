#!/usr/bin/env node
/** The `concord` executable. Has no JSX, because the environment must be set before Ink loads. */
import { isUtf8 } from 'node:buffer';
import { readFileSync } from 'node:fs';
import { CommanderError } from 'commander';
import { resetJunitReport } from './cli/junit-report.js';
import { runProgram } from './cli/program.js';
import type { GlobalOptions } from './config/global-options.js';
import { onLoginWarning } from './config/login.js';
import { EXIT } from './line-mode/exit-code.js';
import { runCommandLines, runStdin } from './line-mode/line-mode.js';
import { applyReportStyle, finishOutput, standardError, standardOutput } from './line-mode/standard-streams.js';
import { tryOr } from './platform/control-flow.js';
// Saves the environment before the TUI sets `NODE_ENV=production`, which the apps of a batch must not inherit.
import './platform/inherited-environment.js';
import { hasFullScreenTerminal } from './terminal/environment.js';

/** Opens the TUI if both stdin and stdout are a TTY, and line mode otherwise. */
async function runInteractive(given: GlobalOptions): Promise<number> {
  // A user at a prompt sees which cluster it shows. A script on standard input does not.
  const options = process.stdin.isTTY ? { ...given, startLocal: true } : given;
  const { plain, json, raw, stopOnError } = options;
  if (plain || json || raw || stopOnError || !hasFullScreenTerminal()) return runStdin(options);
  // Suppress login warnings, because text on stderr would garble the TUI.
  onLoginWarning(() => {});
  // Set `NODE_ENV` only for the TUI. A child of `with-lock` must not inherit it, or npm skips dev dependencies.
  await import('./screen/env.js');
  const { runTui } = await import('./cli/screen-mode.js');
  return runTui(options);
}

async function runUpOrDown(verb: 'up' | 'down', options: GlobalOptions): Promise<number> {
  const upDown = await import('./cli/up-down.js');
  return upDown[verb](options, standardOutput());
}

/** Prepares standard output for a subcommand that prints a report, and returns `options`. */
function forReport<T extends GlobalOptions>(options: T): T {
  applyReportStyle(options);
  return options;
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
  if (args.some((arg) => arg.startsWith('--junit'))) resetJunitReport(args);
  if (hasInvalidUtf8(args)) {
    await standardError().writeLine(
      'error: an argument is not valid UTF-8: set the terminal to UTF-8, or pass the bytes as hex:00ff',
    );
    return EXIT.usage;
  }
  onLoginWarning((message) => void standardError().writeLine(`warning: ${message}`));
  try {
    return await runProgram(args, version, {
      runInteractive,
      runLines: runCommandLines,
      up: (options) => runUpOrDown('up', options),
      down: (options) => runUpOrDown('down', options),
      invite: (options) => import('./cli/invite-certs-mode.js').then(({ runInvite }) => runInvite(options)),
      createCerts: (directory, options) =>
        import('./cli/invite-certs-mode.js').then(({ runCerts }) => runCerts(directory, options)),
      renewCerts: (options) => import('./cli/renew-mode.js').then(({ runRenew }) => runRenew(forReport(options))),
      doctor: (options) => import('./cli/doctor-mode.js').then(({ runDoctor }) => runDoctor(forReport(options))),
      copyBullMQ: (verb, url, options) =>
        import('./cli/import-mode.js').then(({ runCopy }) => runCopy(verb, url, options)),
      gateway: (options) => import('./cli/gateway-mode.js').then(({ runGateway }) => runGateway(options)),
      dashboard: async (options) => {
        onLoginWarning(() => {});
        const { runDashboardCommand } = await import('./cli/dashboard-mode.js');
        return runDashboardCommand(options);
      },
      replay: async (file, options) => {
        await import('./screen/env.js');
        const { runReplay } = await import('./cli/replay-mode.js');
        return runReplay(file, options);
      },
      bench: (kind, options) =>
        import('./cli/bench-mode.js').then(({ runBench }) => runBench(kind, forReport(options))),
      withLock: (lock, program, options) =>
        import('./cli/with-lock-mode.js').then(({ runWithLock }) => runWithLock(lock, program, options)),
      drill: async (files, options) => {
        if (!options.watch) return (await import('./cli/drill-mode.js')).runDrills(files, forReport(options));
        onLoginWarning(() => {});
        await import('./screen/env.js');
        return (await import('./cli/drill-watch-mode.js')).watchDrill(files, options);
      },
      batch: (files, options) =>
        import('./cli/batch-mode.js').then(({ runBatchFiles }) => runBatchFiles(files, forReport(options))),
    });
  } catch (error) {
    // Commander has already printed the error.
    if (error instanceof CommanderError) return error.exitCode === 0 ? EXIT.ok : EXIT.usage;
    throw error;
  }
}

// Exit explicitly, because an open stdin would keep the event loop alive.
process.exit(await finishOutput(await main()));
