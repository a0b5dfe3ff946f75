import * as z from 'zod';
import { adviseQuotes } from '../../protocol/config/setting-text.js';

/** A string in a YAML or JSON file. A value of another type fails with `rule`, and with advice if quotes would help. */
export const textSchema = (rule: string) => z.string({ error: ({ input }) => rule + adviseQuotes(input) });
