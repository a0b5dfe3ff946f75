import { AdviceError, advice, type Text } from '../../syntax/advice.js';
import { defineCommand } from './define-command.js';

export const PANEL_CHOICES = {
  raft: { help: "the nodes' Raft state and logs (F2)", effect: 'none' },
  queues: { help: 'jobs by state, rates and workers (F3)', effect: 'none' },
  locks: { help: 'locks with their holders and waiters (F4)', effect: 'none' },
  cache: { help: 'recently changed keys (F5)', effect: 'none' },
  files: { help: 'recently written files (F6)', effect: 'none' },
  events: { help: 'failures, elections and other cluster events (F7)', effect: 'none' },
  slowest: { help: 'the slowest commands (F8)', effect: 'none' },
} as const;

/** The common part of the commands that work only in the TUI. `nextStep` is for a user elsewhere. */
export function screenOnly(name: string, nextStep: Text = 'start `concord` in a terminal, and type it there') {
  return {
    section: 'terminal',
    isScreenOnly: true,
    effect: 'none',
    returns: 'nothing',
    format: { description: 'nothing; the command works only in the TUI', text: () => '' },
    run: (): Promise<never> =>
      Promise.reject(new AdviceError('USAGE', advice`\`${name}\` works only at the prompt of the TUI: ${nextStep}`)),
  } as const;
}

export const SCREEN_COMMANDS = {
  panel: defineCommand({
    ...screenOnly('panel'),
    synonyms: ['raft', 'panels'],
    arguments: [
      {
        name: 'name',
        // Not a `choice`, because the simulator's screen has a further panel.
        kind: 'text',
        help: 'the panel to open (default: close the open panel)',
        optional: true,
        choices: PANEL_CHOICES,
      },
    ],
    help: 'open a panel at full size, or close it',
    details: 'PgUp and PgDn scroll the open panel, and Esc closes it.',
    examples: ['panel raft', 'panel'],
  }),
  rewind: defineCommand({
    ...screenOnly('rewind'),
    help: 'rewind the screen, or return to the live view',
    details:
      'Has the same effect as F9. While the screen is rewound, Up and Down go to the previous and next event, and Left and Right move by 0.1 s, or by one message in the Raft panel. In a replay, `rewind` goes to the end of the recording.',
    examples: ['rewind'],
  }),
  replay: defineCommand({
    ...screenOnly('replay', 'in a shell, use `concord replay FILE`'),
    arguments: [
      { name: 'file', kind: 'path', help: "the recording file (default: the last drill's recording)", optional: true },
    ],
    changesOnlyView: true,
    help: 'play back a recording made by `save` or by a drill',
    details:
      'Up and Down go to the previous and next event, and Left and Right move by 0.1 s, or by one message in the Raft panel. Esc or `exit` returns to your cluster.',
    examples: ['replay', 'replay outage.recording'],
  }),
  browse: defineCommand({
    ...screenOnly('browse'),
    help: 'browse jobs, locks, keys and files',
    details: 'Has the same effect as Ctrl-G. In the browser, `q` returns to the prompt.',
    examples: ['browse'],
  }),
  clear: defineCommand({
    ...screenOnly('clear', 'to delete the messages of a queue, use `purge`'),
    synonyms: ['cls'],
    help: 'clear the output on the screen',
    details: 'Running and queued commands stay, and a rewind still shows the earlier output.',
    examples: ['clear'],
  }),
} as const;
