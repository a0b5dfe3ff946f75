/** `npm run record:demo`: records the README's commands in the real TUI, and writes the README's animation. */
import { writeFileSync } from 'node:fs';
import { tmpdir } from 'node:os';
import { join } from 'node:path';
import { setTimeout as sleep } from 'node:timers/promises';
import { projectRoot } from '../mutations/project-files.js';
import type { PseudoTerminal } from '../support/tui/pseudo-terminal.js';
import { emulate } from './screen.js';
import { type Frame, renderSvg } from './svg.js';
import { FAILOVER_COMMAND, readTourCommands, TOUR_SIZE, Tour } from './tour.js';

const OUTPUT_PATH = '.github/failover.svg';
const MAX_BYTES = 200_000;
const SAMPLE_INTERVAL_MS = 80;
const KEYSTROKE_MS = 30;
/** The time for the viewer to read a screen, after the screen has appeared. */
const READING_MS = { command: 1500, failover: 3000, end: 4000 };

/** Runs `action`, and returns the screens that were displayed meanwhile, in real time. */
async function record(terminal: PseudoTerminal, action: () => Promise<void>) {
  const samples: { at_ms: number; end: number }[] = [];
  const start = performance.now();
  const timer = setInterval(() => {
    const at_ms = samples.length === 0 ? 0 : performance.now() - start;
    samples.push({ at_ms, end: terminal.shownLength });
  }, SAMPLE_INTERVAL_MS);
  await action().finally(() => clearInterval(timer));
  const duration_ms = Math.round(performance.now() - start);
  const chunks = samples.map(({ end }, index) => terminal.rawOutput.slice(samples[index - 1]?.end ?? 0, end));
  const screens = await emulate(chunks, TOUR_SIZE);
  return { duration_ms, frames: samples.map(({ at_ms }, index): Frame => ({ at_ms, screen: screens[index] ?? [] })) };
}

async function main(): Promise<void> {
  const commands = readTourCommands();
  await using tour = new Tour();
  await tour.waitUntilReady();
  const animation = await record(tour.terminal, async () => {
    await sleep(READING_MS.command);
    for (const command of commands) {
      await tour.run(command, KEYSTROKE_MS);
      await sleep(command === FAILOVER_COMMAND ? READING_MS.failover : READING_MS.command);
    }
    await sleep(READING_MS.end);
  });
  if (!tour.failover) throw new Error(`the commands caused no failover:\n${tour.terminal.text()}`);
  const { before, after } = tour.failover;
  const outcome = `${before.node} is killed in term ${before.term}, and ${after.node} leads in term ${after.term}`;
  const svg = renderSvg({
    title: "A failover in Concord's terminal UI",
    description: `Three nodes run these commands: ${commands.join(', ')}. The leader ${outcome}.`,
    size: TOUR_SIZE,
    still: animation.frames.at(-1)?.screen ?? [],
    animation,
  });

  const path = [projectRoot(), tmpdir()].find((directory) => svg.includes(`${directory}/`));
  if (path) throw new Error(`the recording shows the local path ${path}; remove the command that prints it`);
  const bytes = Buffer.byteLength(svg);
  if (bytes > MAX_BYTES) throw new Error(`the image has ${bytes} bytes (maximum: ${MAX_BYTES}); record fewer commands`);
  writeFileSync(join(projectRoot(), OUTPUT_PATH), svg);
  console.log(`${OUTPUT_PATH}: ${bytes} bytes, ${(animation.duration_ms / 1000).toFixed(1)} s; ${outcome}`);
}

await main();
