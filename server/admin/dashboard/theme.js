// Applies the stored theme before the first paint, which a module would be too late for.

try {
  const stored = localStorage.getItem("tollgate.theme");
  if (stored) document.documentElement.dataset.theme = stored;
} catch {
  // Without storage the system's theme applies.
}
