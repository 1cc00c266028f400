"""The commands that move data into and out of clusters: `backup`, `restore` and `import`."""
