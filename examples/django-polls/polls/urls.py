from django.urls import path

from polls import views

urlpatterns = [
    path("polls", views.create),
    path("polls/<int:id>", views.results),
    path("polls/<int:id>/votes", views.vote),
]
