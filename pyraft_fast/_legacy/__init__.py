"""Code that only clusters at older agreement levels run, and logs from those levels."""
