from dataclasses import asdict

from django.http import JsonResponse
from django.views.decorators.http import require_GET, require_POST

from polls.state import polls


@require_POST
def create(request):
    id = polls.create(request.POST.get("question", ""), request.POST.getlist("choice"))
    return JsonResponse({"id": id}, status=201)


@require_GET
def results(request, id):
    return JsonResponse(asdict(polls.get(id)))


@require_POST
def vote(request, id):
    return JsonResponse(asdict(polls.vote(id, request.POST.get("choice", ""))))
