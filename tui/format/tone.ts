import type { LineState } from '../../protocol/schema/services/cache.js';

/**
 * The meaning of a text, which selects its colour. `command` marks something that the user can type or press. Each MESI
 * state has its own tone.
 */
export type Tone = 'plain' | 'good' | 'warn' | 'bad' | 'command' | LineState;
