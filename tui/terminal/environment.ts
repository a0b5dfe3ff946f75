/** The environment of the screen and the dashboard: terminal capabilities, the clock and job control. */

type TerminalVariables = Readonly<Record<string, string | undefined>>;

/** False if the terminal cannot move its cursor, or if Ink's screen reader setting is on. */
export function supportsFullScreen(env: TerminalVariables): boolean {
  return env['TERM'] !== 'dumb' && env['INK_SCREEN_READER'] !== 'true';
}

/** True if the locale is UTF-8 and the terminal is neither the Linux console nor dumb. */
export function supportsUnicode(env: TerminalVariables): boolean {
  if (env['TERM'] === 'linux' || env['TERM'] === 'dumb') return false;
  const locale = env['LC_ALL'] || env['LC_CTYPE'] || env['LANG'] || '';
  return /utf-?8/i.test(locale);
}

export function supportsColour(env: TerminalVariables): boolean {
  return !env['NO_COLOR'] && env['TERM'] !== 'dumb';
}

/** True if standard input and output are a terminal that can show the TUI, a replay or the dashboard. */
export function hasFullScreenTerminal(): boolean {
  return process.stdin.isTTY === true && process.stdout.isTTY === true && supportsFullScreen(process.env);
}

/** How a view draws on a terminal, given the `--ascii` option. */
export function terminalStyle(ascii: boolean, env: TerminalVariables): { ascii: boolean; colour: boolean } {
  return { ascii: ascii || !supportsUnicode(env), colour: supportsColour(env) };
}

export const systemClock = {
  now: () => performance.now(),
  wall: () => Date.now(),
  after(delay_ms: number, task: () => void) {
    const timer = setTimeout(task, delay_ms);
    return { cancel: () => clearTimeout(timer) };
  },
};

/**
 * Stops the whole foreground process group, as ^Z does outside raw mode. Otherwise npm, between the shell and this
 * process, would keep running and the shell would wait for it. Returns when the group is resumed, or immediately if no
 * shell could resume it, because the system then ignores the signal. No SIGTSTP listener may be installed.
 */
export function suspendProcessGroup(): void {
  process.kill(0, 'SIGTSTP');
}
