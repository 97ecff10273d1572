import { enableCompileCache } from 'node:module';

// Loaded with --import, before the simulator's modules: stripping their types and compiling them takes longer than a
// seed.
enableCompileCache();
