"""The interface between the serving process and its consensus child: ring, pipe and startup."""
