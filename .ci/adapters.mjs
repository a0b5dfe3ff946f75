/** The modules in protocol/client/adapters that both packages export under their own names. */
export const ADAPTERS = ['keyv', 'express-session', 'express-rate-limit', 'bullmq', 'bull-board'];

export const SHARED_MODULES = ['key-space', 'library-version'];

/** The modules of the CommonJS build: the adapters, and the modules that they share. */
export const ADAPTER_MODULES = [...ADAPTERS, ...SHARED_MODULES];
